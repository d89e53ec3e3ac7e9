import { flows } from './flows.js';
import { hiccups } from './hiccups.js';
import { hostile } from './hostile.js';
import { ingress } from './ingress.js';
import { managers } from './managers.js';
import { mixed } from './mixed.js';
import { restart } from './restart.js';
import { upgrade } from './upgrade.js';

const [part, ...args] = process.argv.slice(2);
if (part === 'ingress') await ingress(args);
else if (part === 'flows') await flows(args);
else if (part === 'hiccups') await hiccups(args);
else if (part === 'hostile') await hostile(args);
else if (part === 'mixed') await mixed(args);
else if (part === 'restart') await restart(args);
else if (part === 'upgrade') await upgrade(args);
else await managers(process.argv.slice(2));
