import { SwarmApi } from '../../../cli/client/swarm-api.ts';
import type { DeployStep } from '../../../cli/stack/step.ts';

export const buildsStep: DeployStep = {
  async prepare(stack, { client, flags, variablesOf, check }) {
    const pushesImages = flags.pushImages === true;
    if (!pushesImages && stack.services.every(({ build }) => build === undefined)) return stack;
    const { withImageSession } = await import('./session.ts');
    const { supplyImages } = await import('./stack-builds.ts');
    const services = await check();
    return withImageSession(client, flags, (session) =>
      supplyImages(new SwarmApi(client), session, stack, services, { variablesOf, pushesImages }),
    );
  },
};
