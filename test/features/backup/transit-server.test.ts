import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { mkdirSync, readdirSync } from 'node:fs';
import { request } from 'node:http';
import { join } from 'node:path';
import t from 'tap';
import { TreeCheck } from '../../../src/features/backup/core/tree-check.ts';
import { offerRepository } from '../../../src/features/backup/transit/server.ts';
import { makeTempDir } from '../../support/cleanup/index.ts';
import { until } from '../../support/until.ts';
import { startManager } from './support/transit.ts';

const NAME = createHash('sha256').update('rows').digest('hex');

t.test('a node can only add to its own transit repository, while that is open', async (t) => {
  const root = makeTempDir('shoal-transit-');
  const { port } = await startManager(t);
  const locate = (id: string, path: string) =>
    `http://127.0.0.1:${port}/?${new URLSearchParams({ id, path })}`;
  const send = async (id: string, method: string, path: string, more: RequestInit = {}) => {
    const response = await fetch(locate(id, path), {
      method,
      ...(method === 'POST' && { body: 'rows' }),
      ...more,
    });
    return `${response.status} ${await response.text()}`.trim();
  };
  const closed = await offerRepository(root, 'shop', 'append', async (id) => {
    for (const type of ['data', 'index', 'snapshots', 'locks']) {
      const path = `${type}/${NAME}`;
      t.equal(await send(id, 'POST', path), '200');
      t.equal(await send(id, 'POST', path, { body: 'other' }), '400');
      t.equal(await send(id, 'GET', path, { headers: { range: 'bytes=1-2' } }), '206 ow');
      t.equal(await send(id, 'GET', `${type}/`), `200 [{"name":"${NAME}","size":4}]`);
      t.equal(await send(id, 'DELETE', path), type === 'locks' ? '200' : '403');
    }
    for (const path of ['config', `keys/${NAME}`, 'data/'])
      t.equal(await send(id, 'POST', path), '403', path);
    for (const path of ['', '../', `locks/../index/${NAME}`])
      t.equal(await send(id, 'GET', path), '404', path);
    return id;
  });
  t.equal(await send(closed, 'GET', 'data/'), '403');
  t.equal(await offerRepository(root, 'other', 'append', (id) => send(id, 'GET', 'data/')), '403');
  t.equal(
    await offerRepository(root, 'shop', 'read', (id) => send(id, 'POST', `locks/${NAME}`)),
    '403',
  );

  const empty = join(root, 'empty');
  mkdirSync(empty);
  const late = await offerRepository(empty, 'shop', 'append', async (id) => {
    const upload = request(locate(id, `index/${NAME}`), {
      method: 'POST',
      headers: { 'content-length': 4 },
    });
    upload.write('ro');
    await until('the upload has begun', 30_000, () => readdirSync(empty).length > 0);
    return upload;
  });
  const [response] = await once(late.end('ws'), 'response');
  t.strictSame(
    [response.resume().statusCode, readdirSync(empty)],
    [403, []],
    'an upload that ends too late',
  );
});

t.test('trees with which a restore could leave its target are rejected', async (t) => {
  const isSafe = (entries: string) => {
    const check = new TreeCheck();
    check.addLine('{"struct_type":"snapshot"}');
    for (const entry of `dir /v,${entries}`.split(',')) {
      const [type, path = '', name = path.split('/').at(-1)] = entry.split(' ');
      check.addLine(JSON.stringify({ name, type, path }));
    }
    return check.isSafe;
  };
  for (const entries of [
    'dir /v/a,symlink /v/a/x,dir /v/b,dir /v/b/x,fifo /v/x,file /dump',
    'dir /v/\ufffd,file /v/\ufffd/a,dir /v/\ufffd,file /v/\ufffd/a',
  ])
    t.ok(isSafe(entries), entries);
  for (const entries of [
    'symlink /w',
    'symlink /v/a,dir /v/b,file /v/b/c,dir /v/a',
    'dir /v',
    'file /x ../x',
    'dir / ..',
    'dir /v/\ufffd,symlink /v/\ufffd/a,dir /v/\ufffd,dir /v/\ufffd/a',
  ])
    t.notOk(isSafe(entries), entries);
});
