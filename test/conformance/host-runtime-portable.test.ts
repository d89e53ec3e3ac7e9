import t from 'tap';
import { hostRuntimeBed } from '../support/host-runtime-bed.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { runtimeConformance } from './runtime.ts';

const skip = skipUnless('root');
if (skip) t.plan(0, skip);
else {
  t.setTimeout(300_000);
  runtimeConformance(
    t,
    hostRuntimeBed('portable', ['netns', 'health', 'limits', 'mounts', 'exec']),
  );
}
