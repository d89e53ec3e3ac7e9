import t from 'tap';
import { hostRuntimeBed } from '../support/host-runtime-bed.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { runtimeConformance } from './runtime.ts';

const skip = skipUnless('root', 'native');
if (skip) t.plan(0, skip);
else runtimeConformance(t, hostRuntimeBed());
