import t from 'tap';
import { namespaceBed } from '../support/driver-lab.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { packetIoConformance } from './packet-io.ts';

const skip = skipUnless('root');
if (!skip) packetIoConformance(t, namespaceBed(t, 'portable'));
else t.plan(0, skip);
