import { flows } from './chaos/flows.js';
import { hostile } from './chaos/hostile.js';
import { ingress } from './chaos/ingress.js';
import { managers } from './chaos/managers.js';
import { restart } from './chaos/restart.js';
import { upgrade } from './chaos/upgrade.js';

const [part, ...args] = process.argv.slice(2);
if (part === 'ingress') await ingress(args);
else if (part === 'flows') await flows(args);
else if (part === 'hostile') await hostile(args);
else if (part === 'restart') await restart(args);
else if (part === 'upgrade') await upgrade(args);
else await managers(process.argv.slice(2));
