import type { ShoalCommand } from '../../../cli/command-tree.ts';
import { readPlatform } from '../../../cli/compose/build.ts';
import { createAgentClient, type SocketFlags } from '../../../cli/flags.ts';
import { platformOf } from '../../../cli/local-engine.ts';
import { shortImageName } from '../../../model/image-name.ts';
import { formatBuiltImage } from '../../../model/images.ts';
import { choosePlatform, countPlatforms } from '../core/platform.ts';
import { withSavedImage } from './saved.ts';
import { withImageSession } from './session.ts';

type PushFlags = SocketFlags<'quiet', 'platform'>;

function push(name: string, flags: PushFlags): Promise<void> {
  return withImageSession(createAgentClient(flags), flags, async (session) => {
    const { engine, sender, nodes, warn } = session;
    const local = await engine.inspect(name);
    if (local === undefined) throw engine.failure(`has no image ${name}: pull or build it first`);
    const counts = countPlatforms(nodes);
    const allowed = flags.platform === undefined ? [] : [readPlatform(flags.platform)];
    const platform = choosePlatform(counts, allowed, platformOf(local));
    await withSavedImage(engine, local, platform, async (saved) => {
      const image = formatBuiltImage(shortImageName(name), saved.configDigest);
      await sender.send(saved, image, name);
      if (counts.size > 1)
        warn(
          `the image is for ${saved.platform}: constrain its services by node.platform.arch`,
          'next_step',
        );
      console.log(image);
    });
  });
}

export function addImageCommands(program: ShoalCommand): void {
  program
    .command('image')
    .description('Send images to the swarm without a registry')
    .command('push')
    .argument('<image>', 'image of the container engine on this machine')
    .description('Send a local image to the swarm, and print the name by which services use it')
    .option('--platform <os/arch>', 'platform to send, if the image has several')
    .option('-q, --quiet', 'suppress progress output')
    .notes(
      'Only layers that the manager lacks are sent. The printed name stands for exactly this content.',
    )
    .examples(
      'shoal service create --name web "$(shoal image push my-app:1)"',
      'shoal service update --image "$(shoal image push my-app:2)" web',
    )
    .agentAction(push);
}
