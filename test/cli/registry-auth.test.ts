import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { registryAuthOf } from '../../src/cli/registry-auth.js';

const folder = t.testdir({});
const HUB = 'https://index.docker.io/v1/';

function loginOf(image: string, config: unknown): unknown {
  writeFileSync(join(folder, 'config.json'), JSON.stringify(config));
  const header = registryAuthOf(image, { DOCKER_CONFIG: folder, PATH: folder });
  if (header === undefined) return undefined;
  if (header.length % 4 !== 0 || /[+/]/.test(header)) throw new Error('not padded base64url');
  return JSON.parse(Buffer.from(header, 'base64url').toString());
}

t.test("uses the login of the image's registry only", async (t) => {
  const auths = {
    [HUB]: { auth: btoa('hub:a:???>>>') },
    'https://r.test:5000/v2/': { auth: btoa('r:b') },
  };
  for (const image of ['nginx:1.2', 'me/app', 'docker.io/me/app'])
    t.strictSame(loginOf(image, { auths }), {
      username: 'hub',
      password: 'a:???>>>',
      serveraddress: HUB,
    });
  t.strictSame(loginOf('r.test:5000/a/b:1', { auths }), {
    username: 'r',
    password: 'b',
    serveraddress: 'r.test:5000',
  });
  for (const image of ['r.test/a', 'localhost/a']) t.equal(loginOf(image, { auths }), undefined);
  t.throws(() => loginOf('a', { auths: 1 }), { message: /config\.json: malformed/ });
});

t.test('asks credential helpers', async (t) => {
  const script = `#!/bin/sh
read server
case $server in
  a.test) echo '{"Username": "u", "Secret": "s"}' ;;
  b.test) echo '{"Username": "<token>", "Secret": "s"}' ;;
  *) echo credentials not found in native keychain; exit 1 ;;
esac`;
  writeFileSync(join(folder, 'docker-credential-fake'), script, { mode: 0o755 });
  const config = { credsStore: 'fake', credHelpers: { 'd.test': 'absent' } };
  t.strictSame(loginOf('a.test/x', config), {
    username: 'u',
    password: 's',
    serveraddress: 'a.test',
  });
  t.strictSame(loginOf('b.test/x', config), { identitytoken: 's', serveraddress: 'b.test' });
  t.equal(loginOf('c.test/x', config), undefined);
  t.throws(() => loginOf('d.test/x', config), {
    message: /docker-credential-absent gave no credentials/,
  });
});
