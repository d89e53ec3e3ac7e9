/** Keeps the ingress routing of a namespace: `DATA-DIR CIDR`. Lines of input: `alone`, `again`, `without-filter` and `clear`. */
import { createInterface } from 'node:readline';
import {
  acceptOnlyReplies,
  acceptReplies,
  HostState,
  IngressRouting,
} from '../../../src/dataplane/host/index.ts';

const [dataDir = '', cidr = ''] = process.argv.slice(2);
const print = (...values: unknown[]) => process.stderr.write(`${JSON.stringify(values)}\n`);
const ignore = () => {};
const host = new HostState(dataDir, {
  debug: ignore,
  info: ignore,
  warn: print,
  error: print,
});
let hasPredecessor = true;
const routing = new IngressRouting(host, 'ingress0', () => hasPredecessor);
await host.watch();
await acceptOnlyReplies(host, 'ingress0', cidr);
await acceptReplies(host, 'ingress0', cidr);
await routing.set(cidr, true);
process.stdout.write('ready\n');
for await (const line of createInterface({ input: process.stdin })) {
  if (line === 'alone') hasPredecessor = false;
  if (line === 'without-filter') await routing.set(cidr, false);
  if (line === 'again') await routing.set(cidr, true).then(() => process.stdout.write('set\n'));
  if (line === 'clear') await routing.clear();
}
await host.close(true);
