import { once } from 'node:events';
import { createServer, type IncomingMessage } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { skipUnless } from '../../support/prerequisites.js';
import { TOOLS_CACHE } from '../../support/tools.js';
import { options, RESTIC, setUp } from './support/repository.js';

const CURRENT = join(TOOLS_CACHE, 'restic/bin/restic');
const s3 = { accessKeyId: 'id', secretAccessKey: 'secret' };
const BAD_KEY =
  '<Error><Code>InvalidAccessKeyId</Code><Message>The Access Key Id you provided does not exist in our records.</Message></Error>';

async function serve(t: Test, respond: (request: IncomingMessage) => readonly [number, string]) {
  const server = createServer((request, response) => {
    const [status, body] = respond(request);
    response.writeHead(status, { connection: 'close' }).end(body);
  }).listen(0, '127.0.0.1');
  t.teardown(() => void server.close());
  await once(server, 'listening');
  return `127.0.0.1:${(server.address() as AddressInfo).port}`;
}

for (const [name, restic] of [
  ["the host's restic", RESTIC],
  ['the current restic', CURRENT],
] as const) {
  const needs = { ...options(), skip: skipUnless('root', 'restic', restic) };

  t.test(`${name} reports a rejected key without waiting for its time limit`, needs, async (t) => {
    const { open, wrapRestic } = setUp(t);
    wrapRestic(`exec ${restic} "$@"`);
    const address = await serve(t, () => [403, BAD_KEY]);
    await t.rejects(
      open({ repository: `s3:http://${address}/backups`, s3 }).awaitUnlocked(),
      /^the S3 server rejected the key \(Access Key Id .*--s3-credentials$/,
    );
  });
}
