import t from 'tap';
import { overlayEndToEnd } from '../../support/overlay-e2e.ts';
import { skipUnless } from '../../support/prerequisites.ts';

const skip = skipUnless('root', 'ping', 'ethtool');
if (!skip) overlayEndToEnd('portable');
else t.plan(0, skip);
