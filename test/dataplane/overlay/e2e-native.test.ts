import t from 'tap';
import { loadNative, nativeUnavailableReason } from '../../../src/dataplane/io/native-binding.ts';
import { overlayEndToEnd } from '../../support/overlay-e2e.ts';
import { skipUnless } from '../../support/prerequisites.ts';

const skip = skipUnless('root', 'ping', 'ethtool');
if (skip) t.plan(0, skip);
else if (loadNative() === undefined) t.plan(0, nativeUnavailableReason());
else overlayEndToEnd('native');
