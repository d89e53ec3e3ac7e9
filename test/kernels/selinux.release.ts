// Deploys a stack under enforcing SELinux, and uses each kind of mount from inside its confined containers.
import t, { type Test } from 'tap';
import { must } from '../e2e/support/process.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { bootEnforcing, ROOTFS } from './selinux-guest.ts';
import { AGENT_SOCKET, cannotBoot, type ShellGuest } from './shell-guest.ts';

const ENGINE_SOCKET = '/run/engine.sock';
const ENGINES = {
  podman: `runcon -t podman_t podman --cgroup-manager cgroupfs --events-backend file system service -t 0 unix://${ENGINE_SOCKET}`,
  Docker: `runcon -t dockerd_t dockerd --selinux-enabled --bridge none --iptables=false --ip6tables=false -H unix://${ENGINE_SOCKET}`,
};
const CURL = `curl -sS --fail-with-body --unix-socket ${ENGINE_SOCKET}`;
const IMAGE = 'localhost:1/test:1';
const DEPLOY = `bin/shoal stack deploy --socket ${AGENT_SOCKET} --detach --resolve-image never -c /srv/compose.yml st`;

const buildStack = (hosts: string) => `
services:
  web:
    image: ${IMAGE}
    command: httpd -f -p 80 -h /shared
    secrets: [secret]
    configs: [config]
    volumes:
      - data:/data
      - ./shared:/shared:z
      - ./private:/private:Z
      - ./plain:/plain
      - ./system:/system:z
      - /var/run/docker.sock:/api.sock
    deploy:
      replicas: 2
      labels: {shoal.http.host: "${hosts}", shoal.http.certificate: tls, shoal.docker-socket: viewer, shoal.volumes: free}
  other:
    image: ${IMAGE}
    command: sleep 1000000
    network_mode: host
    volumes: [./shared:/shared:z, ./private:/private]
volumes: {data: }
secrets: {secret: {file: secret}, tls: {file: tls.pem}}
configs: {config: {file: config}}`;

/** Neither symbolic link may lead the agent to relabel its target. */
const FILES = `cd /srv; mkdir shared private plain data
  for name in shared private plain data; do echo $name >$name/file; done
  echo secret >secret; echo config >config
  ln -s /srv/plain/file shared/link
  mkdir /run/system; echo system >/run/system/file; ln -s /run/system system`;
const CERTIFICATE =
  `openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout - -days 90
  -subj /CN=test -addext subjectAltName=DNS:a.example.org,DNS:b.example.org`.split(/\s+/);

interface Task {
  Status: { State: string; Err?: string; ContainerStatus: { ContainerID: string } };
}

async function startEngine(guest: ShellGuest, command: string): Promise<void> {
  await guest.sh(`${command} >/dev/console 2>&1 &
    until [ -S ${ENGINE_SOCKET} ]; do kill -0 $!; sleep 0.5; done
    ${CURL} -X POST -T ${ROOTFS} 'localhost/images/create?fromSrc=-&repo=${IMAGE}'`);
}

async function startSwarm(guest: ShellGuest): Promise<void> {
  await guest.startAgent(`--engine-socket ${ENGINE_SOCKET}`);
  await guest.call('/swarm/init', {
    ListenAddr: '0.0.0.0:2377',
    AdvertiseAddr: '192.0.2.1',
    Spec: { Labels: { 'shoal.http.image': IMAGE } },
  });
  await guest.sh(`${FILES}
    echo '${await must(['faketime', 'yesterday', ...CERTIFICATE])}' >tls.pem
    tar -C data -c . | curl -sS --fail-with-body --unix-socket ${AGENT_SOCKET} --data-binary @- \\
      'localhost/shoal/v1/node-volumes/engine/st_data/archive?unverified=true'`);
}

const deploy = (guest: ShellGuest, hosts: string) =>
  guest.sh(`echo '${buildStack(hosts)}' >/srv/compose.yml; ${DEPLOY}`);

/** Waits for the tasks of a service. Returns for each a function that runs a script in its container. */
async function openShells(guest: ShellGuest, service: string, count: number) {
  const filters = encodeURIComponent(JSON.stringify({ service: [service] }));
  const tasks = await guest.until(`${service} runs`, async () => {
    const all = await guest.call<Task[]>(`/tasks?filters=${filters}`);
    const failed = all.find(({ Status }) => ['failed', 'rejected'].includes(Status.State));
    if (failed) throw new Error(`${service}: ${failed.Status.Err}`);
    const running = all.filter(({ Status }) => Status.State === 'running');
    return running.length === count && running;
  });
  return tasks.map(({ Status }) => async (script: string) => {
    // A single write makes a single frame, with a header of 8 bytes.
    const exec = { AttachStdout: true, Cmd: ['sh', '-c', `echo $( (${script}) 2>&1)`] };
    const url = `localhost/containers/${Status.ContainerStatus.ContainerID}/exec`;
    const { Id } = JSON.parse(await guest.sh(`${CURL} ${url} --json '${JSON.stringify(exec)}'`));
    return guest.sh(`${CURL} localhost/exec/${Id}/start --json {} | tail -c +9`);
  });
}

async function checkMounts(t: Test, guest: ShellGuest): Promise<void> {
  for (const web of await openShells(guest, 'st_web', 2)) {
    t.match(await web('cat /proc/self/attr/current'), /:container_t:s0:c/, 'the task is confined');
    t.equal(
      await web('cat /run/secrets/secret /config /data/file /shared/file /private/file'),
      'secret config data shared private',
      'it reads a secret, a config, an imported volume, and mounts with :z and :Z',
    );
    t.equal(await web('echo new | tee /data/new /shared/new /private/new'), 'new', 'it writes');
    t.match(await web('cat /etc/hosts /etc/resolv.conf'), /localhost.*nameserver/, 'name files');
    t.match(await web('cat /plain/file'), /Permission denied/, 'a plain mount keeps its label');
    t.match(await web('cat /system/file'), /Permission denied/, 'so does a system directory');
    t.equal(await web('curl -sS --unix-socket /api.sock localhost/_ping'), 'OK', 'API with a role');
  }
  for (const other of await openShells(guest, 'st_other', 1)) {
    t.equal(await other('cat /shared/file'), 'shared', ':z shares files with another service');
    t.match(await other('cat /private/file'), /Permission denied/, ':Z excludes it');
  }
}

async function checkHttps(t: Test, guest: ShellGuest): Promise<void> {
  const fetchFile = (host: string) =>
    guest.until(`${host} is served`, () =>
      guest
        .sh(
          `curl -sf -m 10 --cacert /srv/tls.pem --resolve ${host}:443:192.0.2.1 https://${host}/file`,
        )
        .catch(() => undefined),
    );
  const proxies = await openShells(guest, 'shoal-http', 1);
  t.equal(await fetchFile('a.example.org'), 'shared', 'Caddy serves HTTPS');
  const output = await deploy(guest, 'a.example.org,b.example.org');
  t.match(output, /Keeping service st_other/, 'an unchanged service with :z is kept');
  t.equal(await fetchFile('b.example.org'), 'shared', 'a new route arrives by the admin socket');
  for (const proxy of proxies) {
    const script =
      'grep -q b.example.org /run/shoal/http/config/caddy.json && cat /proc/self/attr/current';
    t.match(await proxy(script), /:container_t:/, 'a confined Caddy reads the rewritten file');
  }
}

const skip = cannotBoot || skipUnless('caddy', 'curl', 'openssl');

for (const [engine, command] of Object.entries(ENGINES))
  t.test(engine, { skip, timeout: 0 }, async (t) => {
    const guest = await bootEnforcing(t);
    await startEngine(guest, command);
    await startSwarm(guest);
    await deploy(guest, 'a.example.org');
    await checkMounts(t, guest);
    await checkHttps(t, guest);
  });
