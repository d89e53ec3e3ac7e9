/** The clients at one site of the chain of shops. Prints a JSON line for each request, visit and acknowledged write. */
import { request } from 'node:http';
import { text } from 'node:stream/consumers';
import {
  addressOf,
  BUCKET,
  CONSOLE,
  findService,
  MANAGERS,
  NEIGHBOURS,
  type NodeName,
  PROBE_EVERY_MS,
  PROBES,
  type Probe,
  REQUEST_MS_MAX,
  STORE_PORTS,
  type Store,
  siteOf,
  VISIT_EVERY_MS,
} from '../shops/names.ts';

const site = process.argv[2];
const print = (value: object) => process.stdout.write(`${JSON.stringify(value)}\n`);

/** Each request has its own connection, and is not repeated. */
function call(
  node: NodeName,
  port: number,
  path: string,
  method = 'GET',
  body?: string,
): Promise<string> {
  const signal = AbortSignal.timeout(REQUEST_MS_MAX);
  return new Promise((resolve, reject) => {
    request({ host: addressOf(node), port, path, method, agent: false, signal }, (response) => {
      if (response.statusCode === 200) text(response).then(resolve, reject);
      else reject(new Error(`status ${response.resume().statusCode}`));
    })
      .on('error', reject)
      .end(body);
  });
}

function parseAnswer(page: string) {
  const [version, node, instance, ...writers] = page.trim().split(/\s+/);
  if (instance === undefined) throw new Error(`incomplete page '${page}'`);
  return { version, node, instance, writers };
}

const describe = ({ code, message }: NodeJS.ErrnoException) =>
  code === 'ABORT_ERR' ? 'timeout' : (code ?? message);

async function ask(probe: Probe): Promise<void> {
  const fromMs = Date.now();
  const outcome = await call(probe.via, findService(probe.service).port, '/')
    .then((page) => ({ answer: parseAnswer(page) }))
    .catch((error) => ({ error: describe(error) }));
  print({ ...probe, fromMs, untilMs: Date.now(), ...outcome });
}

async function visit({ node, port }: (typeof NEIGHBOURS)[number]): Promise<void> {
  const fromMs = Date.now();
  const page = await call(node, port, '/cgi-bin/visit').catch(describe);
  const error = page === 'done\n' ? undefined : page.trim().replaceAll('\n', '; ') || 'no page';
  print({ from: node, fromMs, untilMs: Date.now(), error });
}

/** The path, method and body that store a key. */
const WRITES: Record<Store, (key: string) => [string, string, string]> = {
  etcd: (key) => ['/v3/kv/put', 'POST', JSON.stringify({ key: btoa(key), value: btoa('paid') })],
  minio: (key) => [`/${BUCKET}/${key}`, 'PUT', key],
  postgres: (key) => ['/cgi-bin/sql', 'POST', `insert into orders values (${key})`],
};
const lastKeys = { etcd: 0, minio: 0, postgres: 0 };

function write(store: Store, via: NodeName): void {
  const key = `${++lastKeys[store]}`;
  call(via, STORE_PORTS[store], ...WRITES[store](key)).then(
    () => print({ store, key, atMs: Date.now() }),
    () => {},
  );
}

setInterval(() => {
  for (const probe of PROBES) if (siteOf(probe.via) === site) void ask(probe);
  if (site === 'cloud') for (const member of MANAGERS) write('etcd', member);
}, PROBE_EVERY_MS);
setInterval(() => {
  for (const one of NEIGHBOURS) if (siteOf(one.node) === site) void visit(one);
  if (site !== 'cloud') return;
  write('minio', MANAGERS[lastKeys.minio % MANAGERS.length] ?? CONSOLE);
  write('postgres', CONSOLE);
}, VISIT_EVERY_MS);
