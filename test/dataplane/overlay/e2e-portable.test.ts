import t from 'tap';
import { overlayEndToEnd } from '../../support/overlay-e2e.js';
import { skipUnless } from '../../support/prerequisites.js';

const skip = skipUnless('root', 'ping', 'ethtool');
if (!skip) overlayEndToEnd('portable');
else t.plan(0, skip);
