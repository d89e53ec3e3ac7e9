// Servers on the laptop that stand in for the public DNS, Let's Encrypt, Docker Hub and a web site.
import type { Teardown } from '../e2e/support/process.ts';
import { LAPTOP_ADDRESS, LAPTOP_ADDRESS6, type SshHosts } from '../e2e/support/ssh-hosts.ts';
import { Pebble } from '../support/pebble.ts';

/** Each name has one address, at which a server answers `outside`. */
export const OUTSIDE_NAMES = {
  'four.example.org': LAPTOP_ADDRESS,
  'six.example.org': LAPTOP_ADDRESS6,
};

export const REGISTRY = `${LAPTOP_ADDRESS}:5000`;
export const STOP_REGISTRY = 'kill -KILL $(cat /run/registry/pid)';

const REGISTRY_SETTINGS = {
  version: '0.1',
  storage: { filesystem: { rootdirectory: '/run/registry' } },
  http: { addr: REGISTRY, tls: { certificate: 'crt', key: 'key' } },
};

/** Prints the registry's certificate. The servers end with the laptop. */
const START_SERVERS = `
  mkdir /run/www /run/registry; cd /run/registry
  echo outside >/run/www/index.html
  busybox httpd -h /run/www
  openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2 -subj /CN=registry \\
    -addext subjectAltName=IP:${LAPTOP_ADDRESS} -keyout key -out crt
  echo '${JSON.stringify(REGISTRY_SETTINGS)}' >settings.yml
  docker-registry serve settings.yml >log 2>&1 &
  echo $! >pid
  curl -fsS --retry 30 --retry-delay 1 --retry-connrefused --cacert crt -o /dev/null https://${REGISTRY}/v2/
  cat crt`;

/** @returns The issuer, and a script that makes a machine use the DNS server and trust the registry. */
export async function startInternet(
  t: Teardown,
  { laptop }: SshHosts,
): Promise<{ pebble: Pebble; connect: string }> {
  const enter = ['nsenter', `--target=${laptop.pid}`, '--net'];
  const netns = { argv: (command: readonly string[]) => [...enter, ...command] };
  const [pebble, certificate] = await Promise.all([
    Pebble.start(t, { netns, address: LAPTOP_ADDRESS, dnsPort: 53 }),
    laptop.sh(START_SERVERS),
  ]);
  for (const [name, address] of Object.entries(OUTSIDE_NAMES))
    await pebble.setAddresses(name, [address]);
  const connect = `rm -f /etc/resolv.conf; echo 'nameserver ${LAPTOP_ADDRESS}' >/etc/resolv.conf
    for folder in /etc/docker /etc/containers; do
      mkdir -p $folder/certs.d/${REGISTRY}; echo '${certificate}' >$folder/certs.d/${REGISTRY}/ca.crt
    done`;
  return { pebble, connect };
}
