/** The contents of `/etc/hosts` and `/etc/resolv.conf`, for every runtime. */
import { NAME_SERVER_ADDRESS, resolverOptions, searchLines } from '../../model/resolv-conf.ts';
import type { ContainerSpec } from '../../model/service-model.ts';
import type { RuntimeTask } from './runtime.ts';
import { rejected } from './runtime-error.ts';

export interface NameSettings extends Pick<RuntimeTask, 'network' | 'hosts'> {
  readonly container: Pick<ContainerSpec, 'dns' | 'hosts'>;
}

const HOSTS = `127.0.0.1\tlocalhost
::1\tlocalhost ip6-localhost ip6-loopback
fe00::0\tip6-localnet
ff00::0\tip6-mcastprefix
ff02::1\tip6-allnodes
ff02::2\tip6-allrouters
`;

/** @param ownNames The task's host name, and its aliases after spaces. */
export function hostsTextOf(task: NameSettings, ownNames: string): string {
  const own = task.hosts.map(({ address, name }) => `${address}\t${name || ownNames}\n`);
  const extra = (task.container.hosts ?? []).map((line) => {
    const [address = '', ...names] = line.trim().split(/\s+/);
    if (!/^[0-9a-fA-F:.]+$/.test(address) || names.length === 0) {
      throw rejected(`invalid hosts entry: ${line}`);
    }
    return `${address}\t${names.join(' ')}\n`;
  });
  return HOSTS + [...extra, ...own].join('');
}

/** @param hostConf The host's `/etc/resolv.conf`. */
export function resolvConfOf({ container, network }: NameSettings, hostConf: string): string {
  const { nameservers = [], search = [], options: asked = [] } = container.dns ?? {};
  for (const text of [...nameservers, ...search, ...asked]) {
    if (!/^[^\s#;]+$/.test(text)) throw rejected(`invalid dns setting: ${text}`);
  }
  const hostLines = (keyword: string) =>
    hostConf.split('\n').filter((line) => line.split(/\s/, 1)[0] === keyword);
  // The resolver forwards to the requested servers.
  const servers = network === 'resolver' ? [NAME_SERVER_ADDRESS] : nameservers;
  const options = network === 'resolver' ? resolverOptions(asked) : asked;
  return [
    ...(servers.length > 0 ? servers.map((one) => `nameserver ${one}`) : hostLines('nameserver')),
    ...searchLines(search.length > 0 ? `search ${search.join(' ')}` : hostConf),
    ...(options.length > 0 ? [`options ${options.join(' ')}`] : hostLines('options')),
    '',
  ].join('\n');
}
