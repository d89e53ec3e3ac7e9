// Deploys a web server on each host, and sends verified payloads along every path.
import type { Test } from 'tap';
import { formatHost } from '../../src/base/host-port.ts';
import { quoteWord } from '../../src/base/shell-words.ts';
import { INTERNET_NAME, type ProviderHost, type Shell, WEB_ROOT, type World } from './world.ts';

const PORT = 8080;
/** Tasks listen here. No host does. */
export const TASK_PORT = 8000;

/** Runs `shoal` on the laptop, which has remembered the swarm. Throws if it fails. */
export async function shoal(world: World, line: string): Promise<string> {
  const { code, stdout, stderr } = await world.site.run(`shoal ${line}`, 600_000);
  if (code !== 0) throw new Error(`shoal ${line}: ${stderr}${stdout}`);
  return stderr + stdout;
}

export async function deploy(world: World, hosts: readonly ProviderHost[]): Promise<void> {
  const services = hosts.map(({ name }, at) => [
    `on-${name}`,
    {
      image: 'host',
      user: 'nobody',
      command: ['busybox', 'httpd', '-f', '-p', `${TASK_PORT}`, '-h', WEB_ROOT],
      stop_signal: 'SIGKILL',
      ports: [`${PORT + at}:${TASK_PORT}`],
      deploy: { placement: { constraints: [`node.hostname==${name}`] } },
    },
  ]);
  const stack = quoteWord(JSON.stringify({ services: Object.fromEntries(services) }));
  await shoal(world, `stack deploy --detach=false -c - web <<<${stack}`);
}

export const taskOn = ({ name }: ProviderHost, manager: Shell): Shell => ({
  sh: (script) => manager.sh(`shoal service exec web_on-${name} sh -c ${quoteWord(script)}`),
});

/** @param hosts The first is a manager. */
export async function checkTransfers(t: Test, world: World, hosts: readonly ProviderHost[]) {
  const check = async (name: string, from: Shell, root: string, servers: readonly string[]) => {
    const curl = 'curl -gsS --connect-timeout 10 --max-time 40';
    const output = await from.sh(`exec 2>&1; for to in ${servers.map(quoteWord).join(' ')}; do
      echo "from $to $(${curl} "http://$to/large" | sha256sum)"
      echo "to $to $(${curl} -H Expect: --data-binary @${root}/large "http://$to/cgi-bin/sum")"
    done`);
    t.strictSame(
      output.replaceAll(`${world.payloadSha256}  -`, 'intact').split('\n'),
      servers.flatMap((to) => [`from ${to} intact`, `to ${to} intact`]),
      `${name} downloads from and uploads to ${servers.join(', ')}`,
    );
  };
  for (const host of hosts) {
    const published = hosts.map((_, at) => `${formatHost(host.publicAddress)}:${PORT + at}`);
    await check('the internet', world.internet, world.webRoot, published);
    await check(`the task on ${host.name}`, taskOn(host, hosts[0] ?? host), WEB_ROOT, [
      INTERNET_NAME,
      ...host.profile.neighbours.map(formatHost),
      ...hosts.map(({ name }) => `on-${name}:${TASK_PORT}`),
    ]);
  }
}
