import { basename } from 'node:path';
import { refuse } from './command-line.ts';
import { skipUnless } from './prerequisites.ts';

/** Debian package of each program or file that a bench needs. */
const PACKAGES = {
  'ansible-playbook': 'ansible',
  bridge: 'iproute2',
  busybox: 'busybox-static',
  'c++': 'g++',
  caddy: 'caddy',
  cc: 'gcc',
  containerd: 'containerd',
  curl: 'curl',
  docker: 'docker.io',
  'docker-proxy': 'docker.io',
  'docker-registry': 'docker-registry',
  dockerd: 'docker.io',
  etcd: 'etcd-server',
  ethtool: 'ethtool',
  go: 'golang-go',
  haproxy: 'haproxy',
  ip: 'iproute2',
  iperf3: 'iperf3',
  keepalived: 'keepalived',
  nebula: 'nebula',
  'nebula-cert': 'nebula',
  nft: 'nftables',
  nginx: 'nginx',
  nsenter: 'util-linux',
  'qemu-system-x86_64': 'qemu-system-x86',
  restic: 'restic',
  ss: 'iproute2',
  ping: 'iputils-ping',
  sysctl: 'procps',
  taskset: 'util-linux',
  tc: 'iproute2',
  unshare: 'util-linux',
  wg: 'wireguard-tools',
  'wireguard-go': 'wireguard-go',
  '/usr/lib/nginx/modules/ngx_stream_module.so': 'libnginx-mod-stream',
  '/usr/lib/python3/dist-packages/docker': 'python3-docker',
  '/usr/share/gocode/src/github.com/hashicorp/serf': 'golang-github-hashicorp-serf-dev',
  '/usr/share/gocode/src/go.etcd.io/etcd/clientv3': 'golang-etcd-server-dev',
} as const;

export type Tool = keyof typeof PACKAGES;

export const ENGINE_TOOLS: readonly Tool[] = ['dockerd', 'containerd', 'docker', 'busybox'];

export function requireRoot(): void {
  if (skipUnless('root')) refuse('needs root, to create network namespaces');
}

/** Tools of what a user can deselect. `hint` says how. */
interface Optional {
  readonly tools: readonly Tool[];
  readonly hint: string;
}

/** Returns one sentence that names the missing tools and their packages, or `undefined` if all are installed. */
export function whyMissing(
  tools: readonly Tool[],
  optional: Optional = { tools: [], hint: '' },
): string | undefined {
  const missing = [...new Set([...tools, ...optional.tools])].filter((tool) => skipUnless(tool));
  if (missing.length === 0) return undefined;
  const names = missing.map((tool) => basename(tool)).join(', ');
  const packages = [...new Set(missing.map((tool) => PACKAGES[tool]))].join(' ');
  const isDispensable = missing.every((tool) => !tools.includes(tool));
  const hint = isDispensable ? `, or ${optional.hint}` : '';
  return `${names} ${missing.length === 1 ? 'is' : 'are'} missing: install ${packages}${hint}`;
}

/** Exits if a tool is missing: called before anything is created. */
export function requireTools(...args: Parameters<typeof whyMissing>): void {
  const why = whyMissing(...args);
  if (why !== undefined) refuse(why);
}
