import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { locateAgent } from '../../../src/agent/host/locations.ts';

t.test('finds the data folder and the sockets in a file that the agent refuses', async (t) => {
  const config = join(t.testdir(), 'agent.json');
  const locate = (content: string | Buffer, flags = {}) => {
    writeFileSync(config, content);
    const { dataDir, socket, engineSocket } = locateAgent({ config, ...flags });
    return [dataDir, socket, engineSocket];
  };
  const keys = '"data-dir": "/srv/a \\"b\\"",\n"socket": "/s", "engine-socket" :\n"unix:///e"';
  for (const content of [
    `{${keys}}`,
    `{${keys}, "loglevel": "debug"}`,
    `{${keys}, "gossip-port": null, "socket-group": "no-such-group"}`,
    `{${keys},}`,
    `{${keys}`,
    `{"data-dir": "/old", ${keys}\n // "data-dir": "/comment"\n}`,
  ])
    t.strictSame(locate(content), ['/srv/a "b"', '/s', '/e'], String(content));
  const defaults = ['/var/lib/shoal', '/run/shoal/docker.sock', undefined];
  for (const content of ['', '[]', '{"data-dir": 5, "engine-socket": "tcp://a:1"}'])
    t.strictSame(locate(content), defaults, content);
  t.strictSame(locate(`{${keys}`, { 'data-dir': '/flag' }), ['/flag', '/s', '/e']);
  for (const bytes of [
    Buffer.from(`{${keys}}`, 'utf16le'),
    Buffer.from(`{${keys}} // ö`, 'latin1'),
  ]) {
    t.throws(() => locate(bytes), /agent\.json is not UTF-8 .*, or pass --data-dir/);
    t.equal(locate(bytes, { 'data-dir': '/flag' })[0], '/flag');
  }
  t.throws(() => locateAgent({ config: t.testdirName }), /cannot be read: pass --data-dir/);
});
