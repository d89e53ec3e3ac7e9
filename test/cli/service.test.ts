import { pipeline } from 'node:stream/promises';
import { Command } from 'commander';
import t from 'tap';
import type { Json } from '../../src/cli/client/docker-json.ts';
import { CliError } from '../../src/cli/error.ts';
import { addOptions } from '../../src/cli/flags.ts';
import { CREATE_FLAGS, type ServiceFlags, type UpdateFlags } from '../../src/cli/service/flags.ts';
import { LogDemultiplexer, splitDetails } from '../../src/cli/service/logs.ts';
import { serviceSpec } from '../../src/cli/service/spec.ts';
import { isSame, removalWarnings, updatedSpec } from '../../src/cli/service/update.ts';
import { mountOf, parseFields } from '../../src/cli/service/values.ts';
import { exactly } from '../support/exactly.ts';
import { fc } from '../support/properties.ts';

const created = (flags: Partial<ServiceFlags>, args: readonly string[] = []) =>
  serviceSpec('img:1', args, { mode: 'replicated', ...flags });

t.test("converts flags to Docker's API", async (t) => {
  const spec = created(
    {
      name: 'web',
      replicas: '3',
      label: ['a=b', 'c'],
      env: ['A=1'],
      publish: ['8080:80', 'published=53,target=5353,protocol=udp,mode=host'],
      mount: ['type=bind,source=/a,target=/b,readonly', 'type=tmpfs,dst=/t,tmpfs-size=1m'],
      network: ['front', 'name=back,alias=db,alias=sql,driver-opt=a=b'],
      secret: ['s', 'source=t,target=/x,mode=0400'],
      constraint: ['node.role==manager'],
      placementPref: ['spread=node.labels.zone'],
      limitCpu: '0.5',
      limitMemory: '50M',
      updateDelay: '1s',
      healthCmd: 'true',
      host: ['db:10.0.0.9'],
      ulimit: ['nofile=10:20'],
      stopGracePeriod: '0',
    },
    ['sh', '-c', 'sleep 1'],
  );
  t.strictSame(spec, {
    Name: 'web',
    Labels: { a: 'b', c: '' },
    TaskTemplate: {
      ContainerSpec: {
        Image: 'img:1',
        Args: ['sh', '-c', 'sleep 1'],
        Env: ['A=1'],
        Mounts: [
          { Type: 'bind', Source: '/a', Target: '/b', ReadOnly: true },
          { Type: 'tmpfs', Target: '/t', TmpfsOptions: { SizeBytes: 1 << 20 } },
        ],
        StopGracePeriod: 0,
        Healthcheck: { Test: ['CMD-SHELL', 'true'] },
        Hosts: ['10.0.0.9 db'],
        Secrets: [
          { File: { Name: 's', UID: '0', GID: '0', Mode: 0o444 }, SecretName: 's' },
          { File: { Name: '/x', UID: '0', GID: '0', Mode: 0o400 }, SecretName: 't' },
        ],
        Ulimits: [{ Name: 'nofile', Soft: 10, Hard: 20 }],
      },
      Resources: { Limits: { NanoCPUs: 5e8, MemoryBytes: 50 << 20 } },
      Placement: {
        Constraints: ['node.role==manager'],
        Preferences: [{ Spread: { SpreadDescriptor: 'node.labels.zone' } }],
      },
      Networks: [
        { Target: 'front' },
        { Target: 'back', Aliases: ['db', 'sql'], DriverOpts: { a: 'b' } },
      ],
    },
    Mode: { Replicated: { Replicas: 3 } },
    UpdateConfig: { Parallelism: 1, Delay: 1e9 },
    EndpointSpec: {
      Ports: [
        { Protocol: 'tcp', TargetPort: 80, PublishedPort: 8080, PublishMode: 'ingress' },
        { Protocol: 'udp', TargetPort: 5353, PublishedPort: 53, PublishMode: 'host' },
      ],
    },
  });
});

t.test('converts the service mode', async (t) => {
  t.strictSame(created({ mode: 'global' })['Mode'], { Global: {} });
  t.strictSame(created({ mode: 'replicated-job', replicas: '5', maxConcurrent: '2' })['Mode'], {
    ReplicatedJob: { MaxConcurrent: 2, TotalCompletions: 5 },
  });
  t.throws(() => created({ mode: 'global', replicas: '2' }), {
    message: /replicas cannot be used with mode global/,
  });
  t.throws(() => created({ mode: 'some' }), { message: /invalid mode 'some'/ });
});

t.test('--mount takes the options of a volume driver', async (t) => {
  const nfs = 'src=a,dst=/a,volume-opt=type=nfs,volume-opt=device=:/x,"volume-opt=o=addr=nas,rw"';
  t.strictSame(mountOf(nfs)['VolumeOptions'], {
    DriverConfig: { Options: { type: 'nfs', device: ':/x', o: 'addr=nas,rw' } },
  });
  t.equal(mountOf('src=a,dst=/a')['VolumeOptions'], undefined);
});

t.test('names the flag of an invalid value', async (t) => {
  const rows: readonly (readonly [Partial<ServiceFlags>, RegExp])[] = [
    [{ replicas: 'x' }, /--replicas: 'x' is not a number/],
    [{ publish: ['a:b'] }, /--publish: invalid port 'b'/],
    [{ publish: ['published=80'] }, /--publish: target is missing/],
    [{ mount: ['source=/a'] }, /--mount: target is missing/],
    [{ mount: ['targt=/a'] }, /--mount: unknown field 'targt'/],
    [{ secret: ['target=x'] }, /--secret: source is missing/],
    [{ limitMemory: 'much' }, /--limit-memory: invalid size 'much'/],
    [{ updateDelay: 'soon' }, /--update-delay: invalid duration 'soon'/],
    [{ ulimit: ['nofile'] }, /--ulimit/],
    [{ host: ['db'] }, /--host: 'db' must be NAME:ADDRESS/],
    [{ placementPref: ['zone'] }, /--placement-pref/],
    [{ envFile: ['/nope'] }, /--env-file/],
  ];
  for (const [flags, want] of rows) t.throws(() => created(flags), { message: want });
});

t.test('updates only the given fields', async (t) => {
  const before = created({
    name: 'web',
    label: ['a=1', 'b=2'],
    env: ['A=1', 'B=2'],
    publish: ['8080:80'],
    constraint: ['node.role == manager'],
    network: ['front'],
    limitCpu: '1',
    updateDelay: '1s',
    updateParallelism: '2',
  });
  const after = updatedSpec(
    before,
    {
      replicas: '4',
      labelAdd: ['a=9'],
      labelRm: ['b'],
      envAdd: ['A=3', 'C=4'],
      envRm: ['B'],
      publishAdd: ['8081:80', '9000:90'],
      constraintRm: ['node.role==manager'],
      networkAdd: ['back'],
      limitMemory: '1g',
      updateOrder: 'start-first',
      force: true,
    },
    ['new'],
  );
  t.match(after, {
    Name: 'web',
    Labels: { a: '9' },
    Mode: { Replicated: { Replicas: 4 } },
    UpdateConfig: { Parallelism: 2, Delay: 1e9, Order: 'start-first' },
    EndpointSpec: {
      Ports: exactly([
        { TargetPort: 80, PublishedPort: 8081 },
        { TargetPort: 90, PublishedPort: 9000 },
      ]),
    },
    TaskTemplate: {
      ForceUpdate: 1,
      ContainerSpec: { Image: 'img:1', Args: exactly(['new']), Env: exactly(['A=3', 'C=4']) },
      Resources: { Limits: { NanoCPUs: 1e9, MemoryBytes: 2 ** 30 } },
      Placement: { Constraints: exactly([]) },
      Networks: exactly([{ Target: 'front' }, { Target: 'back' }]),
    },
  });
  t.notOk('b' in (after['Labels'] as Json));
});

t.test('warns of each removal that matches nothing', async (t) => {
  const spec = created({
    name: 'web',
    env: ['A=1'],
    label: ['a=1'],
    containerLabel: ['c=1'],
    publish: ['9491:80', '53:53/udp'],
    mount: ['type=tmpfs,target=/tmp'],
    network: ['front'],
    constraint: ['node.role==manager'],
    secret: ['key'],
    config: ['conf'],
  });
  for (const [flag, matching, other] of [
    ['envRm', 'A', 'A=1'],
    ['labelRm', 'a', 'c'],
    ['containerLabelRm', 'c', 'a'],
    ['publishRm', '9491:80', '53'],
    ['mountRm', '/tmp', '/var'],
    ['networkRm', 'front', 'back'],
    ['constraintRm', 'node.role == manager', 'node.role==worker'],
    ['secretRm', 'key', 'conf'],
    ['configRm', 'conf', 'key'],
  ] as const) {
    const warnings = removalWarnings(spec, { [flag]: [matching, other] });
    t.equal(warnings.length, 1, flag);
    t.match(warnings[0], `-rm ${other} removes nothing: `);
  }
  t.strictSame(removalWarnings(spec, { publishRm: ['9491'] }), [
    '--publish-rm 9491 removes nothing: give the port inside the task, not the published one (80/tcp, 53/udp)',
  ]);
});

t.test('ports with one target are removed and replaced by mode', async (t) => {
  const host = (published: number) => `published=${published},target=80,mode=host`;
  const spec = created({ name: 'web', publish: ['8080:80', host(8081), '8082:80/udp'] });
  for (const [flag, value, expected] of [
    ['publishRm', host(8081), [8080, 8082]],
    ['publishRm', 'mode=host,target=80', [8080, 8082]],
    ['publishRm', 'target=80,mode=ingress', [8081, 8082]],
    ['publishRm', '8080:80', [8081, 8082]],
    ['publishRm', '8081:80', [8080, 8082]],
    ['publishRm', '80', [8082]],
    ['publishAdd', '9000:80', [8081, 8082, 9000]],
    ['publishAdd', host(9000), [8080, 8082, 9000]],
    ['publishAdd', host(8080), [8082, 8080]],
  ] as const) {
    const endpoint = updatedSpec(spec, { [flag]: [value] }, undefined)['EndpointSpec'];
    const { Ports } = endpoint as { Ports: { PublishedPort: number }[] };
    t.strictSame(
      Ports.map((port) => port.PublishedPort),
      expected,
      `${flag} ${value}`,
    );
  }
  t.match(removalWarnings(spec, { publishRm: ['target=80,protocol=udp,mode=host'] }), [
    'removes nothing: 80/udp is published with mode=ingress',
  ]);
});

t.test('a flag of the update policy changes no other field, nor its default', async (t) => {
  for (const [kind, field] of [
    ['update', 'UpdateConfig'],
    ['rollback', 'RollbackConfig'],
  ] as const)
    for (const [flag, value] of Object.entries({
      Delay: '5s',
      Order: 'start-first',
      Monitor: '1s',
      FailureAction: 'pause',
      MaxFailureRatio: '0.5',
      Parallelism: '0',
    }))
      for (const first of [{}, { [`${kind}Parallelism`]: '0' }, { [`${kind}Parallelism`]: '3' }]) {
        const given = { [kind + flag]: value };
        t.strictSame(
          updatedSpec(created({ name: 'web', ...first }), given, undefined)[field],
          created({ name: 'web', ...first, ...given })[field],
          JSON.stringify([first, given]),
        );
      }
});

t.test('scales replicated services and jobs, not global services', async (t) => {
  const scaled = (flags: Partial<ServiceFlags>) =>
    updatedSpec(created({ name: 'web', ...flags }), { replicas: '4' }, undefined)['Mode'];
  t.strictSame(scaled({}), { Replicated: { Replicas: 4 } });
  t.strictSame(scaled({ mode: 'replicated-job', maxConcurrent: '2' }), {
    ReplicatedJob: { MaxConcurrent: 2, TotalCompletions: 4 },
  });
  t.throws(() => scaled({ mode: 'global' }), {
    message: /^web: scale can only be used with replicated or replicated-job mode/,
  });
});

t.test('detects updates without changes', async (t) => {
  const none: UpdateFlags = {};
  const before = updatedSpec(
    created({ name: 'web', env: ['A=1'], publish: ['80:80'] }),
    none,
    undefined,
  );
  t.ok(isSame(before, updatedSpec(before, none, undefined)));
  t.notOk(isSame(before, updatedSpec(before, { image: 'img:2' }, undefined)));
});

t.test('parses quoted fields and rejects malformed ones', async (t) => {
  t.strictSame(
    [...parseFields('a=1,"b=x,y",c', '')],
    [
      ['a', '1'],
      ['b', 'x,y'],
      ['c', 'true'],
    ],
  );
  t.strictSame([...parseFields('"a=say ""hi"""', '')], [['a', 'say "hi"']]);
  await fc.assert(
    fc.property(fc.string(), (text) => {
      try {
        return parseFields(text, '--x').length > 0;
      } catch (error) {
        return error instanceof CliError;
      }
    }),
  );
});

const frame = (stream: number, text: string) => {
  const body = Buffer.from(text);
  const header = Buffer.alloc(8);
  header[0] = stream;
  header.writeUInt32BE(body.length, 4);
  return Buffer.concat([header, body]);
};

t.test('demultiplexes logs split at any position', async (t) => {
  const lines = [
    [1, 'one\n'],
    [2, 'two\n'],
    [1, 'drei ☃\n'],
  ] as const;
  const whole = Buffer.concat(lines.map(([stream, text]) => frame(stream, text)));
  await fc.assert(
    fc.property(fc.array(fc.nat(whole.length), { maxLength: 5 }), async (cuts) => {
      const got: (readonly [number, string])[] = [];
      const sink = new LogDemultiplexer((stream, line) =>
        got.push([stream === 'stderr' ? 2 : 1, line.toString()]),
      );
      const ends = [...cuts.toSorted((a, b) => a - b), whole.length];
      await pipeline(
        ends.map((end, at) => whole.subarray(ends[at - 1] ?? 0, end)),
        sink,
      );
      return JSON.stringify(got) === JSON.stringify(lines);
    }),
  );
  t.pass();
});

t.test("fails at an oversized frame before buffering it, and at the agent's error", async (t) => {
  const read = (bytes: Buffer) => pipeline([bytes], new LogDemultiplexer(() => {}));
  await t.rejects(read(Buffer.from([1, 0, 0, 0, 0xff, 0xff, 0xff, 0xff])), /too long/);
  await t.rejects(read(frame(3, 'Error grabbing logs: gone')), /Error grabbing logs: gone/);
});

t.test('splits an entrypoint with arguments, but not a path with spaces', async (t) => {
  for (const [entrypoint, Command] of [
    ['sh -c "echo a"', ['sh', '-c', 'echo a']],
    ['/sbin/tini --', ['/sbin/tini', '--']],
    ['/bin/sh /start.sh', ['/bin/sh', '/start.sh']],
    ['python ./app.py', ['python', './app.py']],
    ['/opt/My App/run', ['/opt/My App/run']],
    ["/opt/Ann's - Copy/run", ["/opt/Ann's - Copy/run"]],
    ['', ['']],
  ] as const)
    t.strictSame(created({ entrypoint })['TaskTemplate'], {
      ContainerSpec: { Image: 'img:1', Command },
    });
});

t.test('splits log details from the line', async (t) => {
  const text = 'com.docker.swarm.node.id=n,com.docker.swarm.task.id=t hello world\n';
  t.same([...splitDetails('a=b+c%2Cd,e=%FF x', false).details.values()], ['b c,d', '\ufffd']);
  const { details, line } = splitDetails(text, false);
  t.equal(details.get('com.docker.swarm.task.id'), 't');
  t.equal(line, 'hello world\n');
  t.equal(
    splitDetails(`2026-01-01T00:00:00Z ${text}`, true).line,
    '2026-01-01T00:00:00Z hello world\n',
  );
});

t.test('a variable or a flag with two values is refused', async (t) => {
  t.throws(() => created({ env: ['A=1', 'A=2'] }), /A is given twice/);
  t.doesNotThrow(() => created({ env: ['A=1', 'A=1'] }));
  const parse = (...words: string[]) =>
    addOptions(new Command(), CREATE_FLAGS).parse(words, { from: 'user' }).opts();
  t.throws(() => parse('-u', 'nobody', '--user', 'root'), /--user is given twice/);
  t.match(parse('-u', 'ann', '-u', 'ann'), { user: 'ann' });
});

t.test("reads a volume's labels, and a bind mount's recursion", async (t) => {
  t.match(mountOf('target=/d,volume-label=a=1,volume-label=b'), {
    VolumeOptions: { Labels: { a: '1', b: '' } },
  });
  const bind = (value: string) => mountOf(`type=bind,src=/a,dst=/b,bind-recursive=${value}`);
  t.strictSame(bind('disabled')['BindOptions'], { NonRecursive: true });
  t.equal(bind('enabled')['BindOptions'], undefined);
  t.throws(() => bind('no'), /bind-recursive must be enabled/);
});
