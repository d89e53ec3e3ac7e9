import t from 'tap';
import { loadNative, nativeUnavailableReason } from '../../src/dataplane/io/native-binding.ts';
import { namespaceBed } from '../support/driver-lab.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { packetIoConformance } from './packet-io.ts';

const skip = skipUnless('root');
if (skip) t.plan(0, skip);
else if (loadNative() === undefined) t.plan(0, nativeUnavailableReason());
else packetIoConformance(t, namespaceBed(t, 'native'));
