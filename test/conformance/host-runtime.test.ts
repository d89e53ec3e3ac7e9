import t from 'tap';
import { hostRuntimeBed } from '../support/host-runtime-bed.js';
import { skipUnless } from '../support/prerequisites.js';
import { runtimeConformance } from './runtime.js';

const skip = skipUnless('root', 'native');
if (skip) t.plan(0, skip);
else {
  runtimeConformance(
    t,
    hostRuntimeBed('native', ['netns', 'health', 'limits', 'mounts', 'tty', 'exec']),
  );
}
