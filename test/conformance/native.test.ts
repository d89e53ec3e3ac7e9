import t from 'tap';
import { loadNative, nativeUnavailableReason } from '../../src/dataplane/io/native-binding.js';
import { namespaceBed } from '../support/driver-lab.js';
import { skipUnless } from '../support/prerequisites.js';
import { packetIoConformance } from './packet-io.js';

const skip = skipUnless('root');
if (skip) t.plan(0, skip);
else if (loadNative() === undefined) t.plan(0, nativeUnavailableReason());
else packetIoConformance(t, namespaceBed(t, 'native'));
