/** Applies a gateway's routing rules in this namespace: `DATA-DIR ['PREFIX [ADDRESS]'…]`. Prints the problems. */
import { silentLogger } from '../../../src/base/logger.ts';
import { SourceRouting } from '../../../src/data-process/routes/io/source-routing.ts';
import { HostState } from '../../../src/dataplane/host/index.ts';

const [dataDir = '', ...texts] = process.argv.slice(2);
const host = new HostState(dataDir, silentLogger);
const routes = texts.map((text, id) => {
  const [prefix = '', address] = text.split(' ');
  return { id, prefix, address, gateways: [] };
});
const port = { name: 'shoal-o1', addresses: ['172.31.0.2'], address6: 'fd00::2' };
await new SourceRouting(host).set([{ port, routes }]);
for (const { problem } of host.problems()) process.stdout.write(problem.text);
for (const { name, state, repairs } of await host.list())
  if (state !== 'present' || repairs > 0) process.stdout.write(name);
await host.close(false);
