import type { NodeFeature } from '../../agent/swarm/node-feature.ts';
import { NodeImages } from './node/node-images.ts';

export const imagesOnNode: NodeFeature = {
  open(agent) {
    const images = new NodeImages({ ...agent, log: agent.log.child({ part: 'images' }) });
    return {
      routes: images.routes,
      provides: {
        imagePeers: images,
        pinImage: (image) => images.pin(image),
        hasOwnCopy: (caller, image, auth) => images.hasOwnCopy(caller, image, auth),
      },
      warnings: () => images.problems(),
      close: () => images.close(),
    };
  },
};
