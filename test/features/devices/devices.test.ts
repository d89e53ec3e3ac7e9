import { renameSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { pino } from 'pino';
import t from 'tap';
import { runtimeTaskOf } from '../../../src/agent/tasks/runtime-task.ts';
import { Prng } from '../../../src/base/prng.ts';
import { DeviceWatch } from '../../../src/features/devices/node/node-devices.ts';
import { withDevices } from '../../../src/features/devices/node/task-devices.ts';
import { DEVICE_LIST, UNIT_REQUEST } from '../../../src/model/device-values.ts';
import { formatProblem } from '../../../src/model/problem-texts.ts';
import type { Labels, NodeId } from '../../../src/model/swarm-model.ts';
import { containerJson } from '../../../src/runtime/engine/wire/container-json.ts';
import { taskOf } from '../../control/orchestrate/objects.ts';

/** This has the shape of the file that nvidia-ctk writes. */
const GPUS = `
cdiVersion: 0.5.0
kind: acme.com/gpu
containerEdits:
  deviceNodes: [{path: /dev/acmectl, hostPath: /dev/null}]
  env: [ACME_VISIBLE=void]
  hooks: [{hookName: createContainer, path: /usr/bin/acme-ctk}]
  mounts: [{hostPath: /usr/lib/libacme.so, containerPath: /usr/lib/libacme.so, options: [ro, bind]}]
devices:
  - {name: "0", containerEdits: {deviceNodes: [{path: /dev/zero}]}}
  - {name: 1, containerEdits: {deviceNodes: [{path: /dev/full, hostPath: , permissions: }]}}
  - {name: "2", containerEdits: {deviceNodes: [{path: /dev/removed}]}}
  - {name: GPU-aa, containerEdits: {deviceNodes: [{path: /dev/zero}]}}
  - {name: all, containerEdits: {deviceNodes: [{path: /dev/zero}, {path: /dev/full}]}}
`;
const card = (value: string) => ({
  cdiVersion: '0.7.0',
  kind: 'acme.com/card',
  containerEdits: {
    deviceNodes: ['/dev/card', '/dev/closed'].map((path) => ({
      path,
      hostPath: '/dev/zero',
      permissions: 'none',
    })),
  },
  devices: [
    {
      name: 'a',
      containerEdits: {
        env: [`CARD=${value}`],
        additionalGids: [0, 44],
        hooks: null,
        deviceNodes: [{ path: '/dev/card', hostPath: '/dev/zero', permissions: 'r' }],
        mounts: [{ hostPath: '/opt/card', containerPath: '/card', options: ['ro'] }],
      },
    },
  ],
});

const folder = t.testdir({
  etc: { 'gpus.yaml': GPUS, 'card.json': JSON.stringify(card('static')), 'notes.txt': '{' },
  run: { 'card.json': JSON.stringify(card('generated')) },
  empty: {},
});

function createWatch() {
  let notify = () => {};
  const watch = new DeviceWatch({
    cdiFolders: ['etc', 'absent', 'run'].map((name) => join(folder, name)),
    log: pino({ level: 'silent' }),
    onChange: () => notify(),
  });
  // The watch's own timer does not keep the process alive.
  const alive = setInterval(() => {}, 1_000);
  t.teardown(() => {
    watch.close();
    clearInterval(alive);
  });
  return { watch, changed: () => new Promise<void>((resolve) => (notify = resolve)) };
}

t.test('a node announces only what services name, and counts each GPU once', async (t) => {
  const { watch } = createWatch();
  t.equal(watch.value, undefined);
  const present = ['/dev/null', '/dev/pts', '*/gpu', 'acme.com/gpu=GPU-aa'];
  const missing = ['/dev/absent', '/etc/passwd', join(folder, 'empty'), 'acme.com/gpu=2', '*/tpu'];
  await watch.setNames([...present, ...missing]);
  const units = [['acme.com/gpu=0', 'acme.com/gpu=GPU-aa'], ['acme.com/gpu=1']];
  t.strictSame(watch.value, { present, missing, units });
  t.strictSame(watch.problems(), []);
  await watch.setNames([]);
  t.equal(watch.value, undefined);
});

t.test('a device that is replaced between two scans is missing for one', async (t) => {
  const { watch, changed } = createWatch();
  const path = join(folder, 'by-id');
  symlinkSync('/dev/zero', path);
  await watch.setNames([path]);
  symlinkSync('/dev/full', `${path}.new`);
  renameSync(`${path}.new`, path);
  await changed();
  t.strictSame(watch.value?.missing, [path]);
  await changed();
  t.strictSame(watch.value?.present, [path]);
});

t.test('a damaged CDI file is named, and the others still count', async (t) => {
  for (const [name, text, reason] of [
    ['bad.yaml', 'devices: [', /bad.yaml is ignored \(Flow sequence.*\): generate it again/],
    ['bad.json', '', /JSON/],
    ['bad.yml', GPUS, /must end in .json or .yaml/],
    ['bad.YAML', GPUS, /must end in .json or .yaml/],
    ['bad.yaml', Buffer.from(`\n# Gerät${GPUS}`, 'latin1'), /it is not UTF-8 text/],
    ['bad.yaml', Buffer.from(GPUS, 'utf16le'), /it is not UTF-8 text/],
    ['bad.json', '[]', /its top level/],
    ['bad.json', JSON.stringify({ ...card(''), kind: 'card' }), /kind: it must be VENDOR\/CLASS/],
  ] as const) {
    const { watch } = createWatch();
    writeFileSync(join(folder, 'etc', name), text);
    await watch.setNames(['*/gpu']);
    t.match(watch.problems().map(formatProblem), [reason]);
    t.strictSame(watch.value?.present, ['*/gpu']);
    watch.close();
    rmSync(join(folder, 'etc', name));
  }
});

t.test('a CDI file may have a byte order mark', async (t) => {
  const text = JSON.stringify({ ...card('é'), kind: 'acme.com/saved' });
  for (const name of ['saved.json', 'saved.yaml'])
    for (const bytes of [text, `\ufeff${text}`]) {
      const { watch } = createWatch();
      writeFileSync(join(folder, 'etc', name), bytes);
      await watch.setNames(['*/saved']);
      t.strictSame(watch.cdi.get('acme.com/saved=a')?.env, ['CARD=é']);
      watch.close();
      rmSync(join(folder, 'etc', name));
    }
});

t.test('a task gets the edits of its devices, or leaves hooks to the engine', async (t) => {
  const { watch } = createWatch();
  await watch.setNames(['*/gpu']);
  const convert = (image: string, labels: Labels) => {
    const task = taskOf('t', {
      taskSpec: { container: { image, labels } },
      assignedResources: [{ kind: 'named', name: 'cdi', value: 'acme.com/gpu=1' }],
    });
    const node = { id: 'n' as NodeId, hostname: 'n', os: 'linux', architecture: 'x86_64' };
    const blobs = { secrets: new Map(), configs: new Map() };
    return withDevices(runtimeTaskOf(task, node, blobs), task, watch);
  };
  const labels = { 'shoal.gpus': '1', 'shoal.devices': 'acme.com/card=a' };
  const json = containerJson(convert('web', labels), 'owner', undefined, []);
  t.strictSame(json['Env'], ['DOCKER_RESOURCE_CDI=acme.com/gpu=1', 'CARD=generated']);
  t.match(json['HostConfig'], {
    Devices: [
      { PathOnHost: '/dev/zero', PathInContainer: '/dev/card', CgroupPermissions: /^r$/ },
      { PathInContainer: '/dev/closed', CgroupPermissions: /^m$/ },
    ],
    DeviceRequests: [{ Driver: 'cdi', DeviceIDs: ['acme.com/gpu=1'] }],
    Mounts: [{ Source: '/opt/card', Target: '/card', ReadOnly: true }],
    GroupAdd: ['44'],
  });
  const { devices = [], container } = convert('host', { 'shoal.gpus': '1' });
  t.strictSame(
    devices.map(({ source, target }) => `${source} ${target}`),
    ['/dev/null /dev/acmectl', '/dev/full /dev/full', '/dev/null /dev/zero'],
    'a host task does not see the other GPU',
  );
  t.strictSame(container.mounts, []);
  t.throws(() => convert('web', { 'shoal.devices': 'acme.com/gpu=2' }), /gpu=2 is missing/);
});

t.test('the list of devices takes the forms of docker, and paths with colons', async (t) => {
  const byPath = '/dev/serial/by-path/pci-0000:00:14.0-usb-0:1:1.0-port0';
  const parse = (text: string) =>
    DEVICE_LIST.parse(text)?.paths.map((one) => Object.values(one).join(' '));
  t.strictSame(parse(`/dev/a , /dev/b:r,/dev/c:/dev/d,${byPath}:/dev/e:rw,/dev/f:/dev/d`), [
    ...['/dev/a /dev/a rwm', '/dev/b /dev/b r', '/dev/f /dev/d rwm', `${byPath} /dev/e rw`],
  ]);
  for (const text of [
    '',
    'ttyUSB0',
    '/dev/a,',
    '/dev/a:ro',
    '/dev/a:b',
    '/a:/b:/c',
    '/dev/a:/',
    'gpu=0',
  ])
    t.equal(parse(text), undefined, text);
  for (const text of ['', '-1', '1.5', 'device=', '0,1'])
    t.equal(UNIT_REQUEST.parse(text), undefined);
  const prng = new Prng(3);
  const pieces = ['/dev/a', ':', ',', 'rw', '/', 'a.b/c', '=', '0', ' ', '\n', '\0'];
  for (let i = 0; i < 5_000; i++) {
    const text = Array.from({ length: 6 }, () => pieces[prng.nextBelow(pieces.length)]).join('');
    for (const { source, target } of DEVICE_LIST.parse(text)?.paths ?? [])
      if (![source, target].every((path) => /^\/[^\0\n]+$/.test(path))) t.fail(text);
  }
});
