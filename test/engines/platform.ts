// Runs the suite on two hosts of namespaces, with one engine and one Node on them and on the laptop.
import { symlinkSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { addNode } from '../../scripts/package/tree.mjs';
import { scratch } from '../e2e/support/lab.ts';
import { must, type Teardown } from '../e2e/support/process.ts';
import { SshHosts } from '../e2e/support/ssh-hosts.ts';
import { findPortableNode } from '../support/portable-node.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { TOOLS_CACHE } from '../support/tools.ts';
import { BUILDER_SOCKET, type Engine } from './engines.ts';
import { cannotRunSuite, runSuite } from './suite.ts';

export interface Platform {
  readonly engine: Engine;
  /** What the engine's `/info` must have, on the hosts and on the laptop. */
  readonly info: object;
  /** The major version of the Node of agents and client. The default is that of `findPortableNode`. */
  readonly node?: number;
}

const SOCKETS = { docker: '/run/docker.sock', podman: '/run/podman/podman.sock' };

export function testPlatform(name: string, { engine, info, node }: Platform): void {
  const tools = node === undefined ? [] : [`node-${node}`];
  const skip = cannotRunSuite(...engine.tools, ...tools) || skipUnless('lab', engine.program);
  t.test(name, { skip, timeout: 900_000 }, async (t) => {
    const program =
      node === undefined ? findPortableNode() : join(TOOLS_CACHE, ...tools, 'bin/node');
    const site = await SshHosts.boot(t, program);
    const addHost = async (name: string) => {
      const host = await site.add(name);
      // Before Linux 6.17, tasks reach the outside by IPv6 only with forwarding.
      await host.sh(`sysctl -q net.ipv6.conf.all.forwarding=1\n${engine.onHost}`);
      return host;
    };
    const [packages, ...hosts] = await Promise.all([pack(t, program), addHost('a'), addHost('b')]);
    await runSuite(t, { site, hosts, engine, packages });

    const version = (await must([program, '-p', 'process.versions.node'])).trim();
    if (node !== undefined) t.equal(Number.parseInt(version, 10), node);
    const askInfo = (socket: string) => `curl -fsS --unix-socket ${socket} http://engine/info`;
    t.match(await site.laptop.sh('shoal --version'), `(node ${version}`, "the client's Node");
    t.match(JSON.parse(await site.laptop.sh(askInfo(BUILDER_SOCKET))), info, 'the builder');
    for (const { name, sh } of hosts) {
      const running = await sh('/proc/$(systemctl show -p MainPID --value shoal)/exe --version');
      t.match(running, `v${version}`, `the agent of ${name} runs on Node ${running}`);
      const found = JSON.parse(await sh(askInfo(SOCKETS[engine.program])));
      t.match(found, info, `${name} runs ${engine.program} ${found.ServerVersion}`);
    }
  });
}

/**
 * Returns the packages that `node add` needs. Shoal refuses to ship a Node with shared libraries, as conda's is.
 * The hosts see this machine's files, so here a link to the libraries is enough.
 */
async function pack(t: Teardown, node: string): Promise<string[]> {
  if ((await must([node, '-p', 'process.config.variables.node_shared'])) !== 'true\n') return [];
  const folder = scratch(t);
  const sh = (script: string) => must(['bash', '-ec', script], { timeoutMs: 300_000 });
  await sh(`${process.execPath} scripts/package.mjs --format tar --out ${folder}
    tar -C ${folder} -xf ${folder}/*.tar.gz`);
  const tree = addNode(join(folder, 'shoal'), node);
  symlinkSync(join(node, '../../lib'), join(tree, 'lib'));
  await sh(`cd ${folder}; tar -I 'gzip -1' -cf with-node.tar.gz shoal`);
  return [join(folder, 'with-node.tar.gz')];
}
