import { readFileSync } from 'node:fs';
import { request } from 'node:http';
import { createRequire } from 'node:module';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import type { Command } from 'commander';
import t from 'tap';
import { loadConfig } from '../../src/agent/host/config.ts';
import { makeProgram } from '../../src/commands.ts';
import { labelRefusal } from '../../src/model/label-problems.ts';
import type { LabelScope } from '../../src/model/labels.ts';
import { PROBLEMS } from '../../src/model/problem-codes.ts';
import { TestLab } from '../e2e/support/lab.ts';
import { skipUnless } from '../support/prerequisites.ts';

/**
 * What a program written against the last release uses: commands, configuration, API, labels, metrics. A missing item
 * breaks a promise of docs/compatibility.md. Each release adds what is new in it to `surface.json`.
 */
const folder = dirname(fileURLToPath(import.meta.url));
const root = join(folder, '../..');
interface Surface {
  readonly commands: Readonly<Record<string, readonly string[]>>;
  readonly configurations: readonly {
    readonly keys: Readonly<Record<string, unknown>>;
    readonly values: Readonly<Record<string, readonly unknown[]>>;
  }[];
  readonly serviceLabels: readonly Readonly<Record<string, string>>[];
  readonly labels: Readonly<Record<string, readonly Readonly<Record<string, string>>[]>>;
  readonly problemCodes: readonly string[];
  readonly alerts: readonly string[];
  readonly routes: readonly string[];
  readonly metrics: Readonly<Record<string, string>>;
  readonly errorCodes: readonly string[];
  readonly npmScripts: readonly string[];
  /** The module `shoal/lab`. */
  readonly lab: Readonly<Record<'exports' | 'types' | 'errorCodes', readonly string[]>>;
}
const surface: Surface = JSON.parse(readFileSync(join(folder, 'surface.json'), 'utf8'));

/** Arguments and flags by command path, in the notation of those files. */
function signatures(command: Command, path = ''): Map<string, readonly string[]> {
  const args = command.registeredArguments.map((argument) => {
    const text = `${argument.required ? 'required' : 'optional'}${argument.variadic ? '...' : ''}`;
    return argument.required ? `<${text}>` : `[${text}]`;
  });
  const flags = command.options.map(
    ({ short, long, required, optional }) =>
      `${short && long ? `${short}, ` : ''}${long ?? short}${required ? ' <value>' : optional ? ' [value]' : ''}`,
  );
  const found = new Map<string, readonly string[]>([[path, [...args, ...flags]]]);
  for (const sub of command.commands) {
    const inner = signatures(sub, `${path} ${sub.name()}`.trim());
    for (const [name, signature] of inner) found.set(name, signature);
    for (const alias of sub.aliases())
      found.set(`${path} ${alias}`.trim(), [`alias of ${sub.name()}`]);
  }
  return found;
}

t.test('commands, arguments and flags exist', async (t) => {
  const found = signatures(await makeProgram(['help', 'agent']));
  for (const [path, wanted] of Object.entries(surface.commands)) {
    const now = found.get(path);
    if (now === undefined) t.fail(`shoal ${path} is missing`);
    const isFlag = (part: string) => part.startsWith('-');
    // A flag may have gained a short form.
    const offered = now?.flatMap((flag) => [flag, flag.replace(/^-\w, /, '')]);
    for (const flag of wanted.filter(isFlag))
      t.ok(offered?.includes(flag), `shoal ${path} ${flag}`);
    const required = now?.filter((part) => part.startsWith('<')) ?? [];
    const given = wanted.filter((part) => !isFlag(part));
    t.ok(required.length <= given.length, `shoal ${path} requires no further argument`);
  }
});

t.test('configuration keys and their values are accepted', async (t) => {
  for (const released of surface.configurations) {
    const all = { ...released.keys };
    t.equal(loadConfig(all).hostname, all['hostname']);
    // Certificate files need a TLS address, so they don't fit every value.
    for (const key of ['tls-cert', 'tls-key', 'tls-ca']) delete all[key];
    const load = (keys: object) => loadConfig({ ...all, ...keys });
    for (const [key, values] of Object.entries(released.values))
      for (const value of values) t.doesNotThrow(() => load({ [key]: value }), `${key}=${value}`);
    t.throws(() => load({ 'no-such-key': 1 }), { code: 'CONFIG_INVALID' });
  }
});

t.test('error codes and npm scripts exist', async (t) => {
  const codes = readFileSync(join(root, 'src/model/swarm-error.ts'), 'utf8');
  for (const code of surface.errorCodes) t.ok(codes.includes(`'${code}'`), code);
  const { scripts } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'));
  for (const name of surface.npmScripts) t.type(scripts[name], 'string', `npm run ${name}`);
});

t.test('shoal/lab has its exports', { skip: skipUnless('build') }, async (t) => {
  const module = await import(createRequire(import.meta.url).resolve('shoal/lab'));
  for (const name of surface.lab.exports) t.equal(typeof module[name], 'function', name);
  const types = readFileSync(join(root, 'src/lab/api/types.ts'), 'utf8');
  const declared = Array.from(types.matchAll(/^export \w+ (\w+)/gm), ([, name]) => name);
  for (const name of surface.lab.types) t.ok(declared.includes(name), name);
  for (const code of surface.lab.errorCodes) t.ok(types.includes(`'${code}'`), code);
});

t.test('problem codes and alerts exist', async (t) => {
  for (const code of surface.problemCodes) t.ok(code in PROBLEMS, code);
  const rules = readFileSync(join(root, 'packaging/monitoring/alerts.yml'), 'utf8');
  for (const name of surface.alerts) t.ok(rules.includes(`alert: ${name}\n`), name);
});

t.test('labels and their values are accepted', async (t) => {
  for (const [scope, sets] of Object.entries(surface.labels))
    for (const labels of sets) t.equal(labelRefusal(scope as LabelScope, labels), undefined);
});

t.test('an agent serves the routes, labels and metrics', { skip: skipUnless('lab') }, async (t) => {
  const lab = await TestLab.up(t, { nodes: 1 });
  for (const [at, Labels] of surface.serviceLabels.entries())
    await lab.call('node1', 'POST', '/services/create', {
      Name: `labels-${at}`,
      Labels,
      TaskTemplate: { ContainerSpec: { Image: 'host', Command: ['true'] } },
      Mode: { Replicated: { Replicas: 0 } },
      EndpointSpec: { Ports: [{ Protocol: 'tcp', TargetPort: 80, PublishedPort: 8000 + at }] },
    });
  const metrics = String(await lab.call('node1', 'GET', '/shoal/v1/metrics'));
  for (const [name, type] of Object.entries(surface.metrics))
    t.ok(metrics.includes(`# TYPE ${name} ${type}\n`), `metric ${name} (${type})`);

  const { socket } = lab.lab.node('node1');
  const unknown = await answerOf(socket, 'GET', '/no/other/path');
  t.equal(unknown, await answerOf(socket, 'GET', '/no/such/path'), 'a missing route is recognised');
  // Routes that end the swarm come last.
  const isLast = (route: string) => /leave|recover|restore|manage/.test(route);
  for (const route of surface.routes.toSorted((a, b) => Number(isLast(a)) - Number(isLast(b)))) {
    const [method = '', pattern = ''] = route.split(' ');
    const path = pattern
      .replace(/:image\(.*\)/, 'host')
      .replace(/:\w+/g, 'nothing')
      .replace('*', 'nothing/json');
    const missing = await answerOf(socket, method, '/no/such/path');
    t.not(await answerOf(socket, method, path), missing, route);
  }
});

/** Status and text of an answer; of a stream what arrives within a second. */
function answerOf(socketPath: string, method: string, path: string): Promise<string> {
  return new Promise((resolve, reject) => {
    const headers = { host: 'shoal', 'content-type': 'application/json', connection: 'close' };
    const call = request({ socketPath, method, path, headers }, (answer) => {
      let text = `${answer.statusCode} `;
      const done = () => {
        resolve(text);
        call.destroy();
      };
      const timer = setTimeout(done, 1000);
      answer.on('data', (chunk) => {
        text += chunk;
      });
      answer.on('end', () => {
        clearTimeout(timer);
        done();
      });
    });
    call.on('error', reject);
    call.end(method === 'POST' ? '{}' : undefined);
  });
}
