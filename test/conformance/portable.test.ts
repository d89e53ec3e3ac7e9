import t from 'tap';
import { namespaceBed } from '../support/driver-lab.js';
import { skipUnless } from '../support/prerequisites.js';
import { packetIoConformance } from './packet-io.js';

const skip = skipUnless('root');
if (!skip) packetIoConformance(t, namespaceBed(t, 'portable'));
else t.plan(0, skip);
