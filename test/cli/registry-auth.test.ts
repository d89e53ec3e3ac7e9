import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { registryAuthOf } from '../../src/cli/registry-auth.ts';

const folder = t.testdir({});
const HUB = 'https://index.docker.io/v1/';

let warnings: string[] = [];

function loginOf(image: string, config: unknown, variable?: string): unknown {
  warnings = [];
  writeFileSync(join(folder, 'config.json'), JSON.stringify(config));
  const header = registryAuthOf(
    image,
    {
      DOCKER_CONFIG: folder,
      HOME: folder,
      XDG_RUNTIME_DIR: folder,
      PATH: folder,
      DOCKER_AUTH_CONFIG: variable,
    },
    (text) => warnings.push(text),
  );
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
    message: /docker-credential-absent returned no credentials/,
  });
});

t.test('prefers DOCKER_AUTH_CONFIG, and falls back to the file', async (t) => {
  const stored = { auth: btoa('file:f') };
  const config = { auths: { 'a.test': stored, 'b.test': stored } };
  const variable = (login: object, server = 'a.test') =>
    JSON.stringify({ auths: { [server]: login } });
  const auth = btoa('env:e:1');
  t.strictSame(loginOf('a.test/x', config, variable({ auth })), {
    username: 'env',
    password: 'e:1',
    serveraddress: 'a.test',
  });
  t.match(loginOf('me/x', config, variable({ auth }, HUB)), { username: /^env$/ });
  t.match(loginOf('a.test/x', { credsStore: 'absent' }, variable({ auth })), { username: /^env$/ });
  for (const other of [variable({ auth }), '', '{}']) {
    t.match(loginOf('b.test/x', config, other), { username: 'file' });
    t.strictSame(warnings, []);
  }
  const logins = [
    {},
    { auth: '?' },
    { auth: btoa('env') },
    { auth: btoa(':e') },
    { auth, email: 'e' },
  ];
  for (const malformed of ['{', ...logins.map((one) => variable(one))]) {
    t.match(loginOf('a.test/x', config, malformed), { username: 'file' }, malformed);
    t.match(warnings, [/^DOCKER_AUTH_CONFIG is ignored/]);
    t.notMatch(warnings.join(), auth, 'the warning shows no password');
  }
});

t.test("reads podman's logins, by the longest part of the name", async (t) => {
  const file = (users: Readonly<Record<string, string>>) => {
    const auths = Object.entries(users).map(([key, user]) => [key, { auth: btoa(`${user}:x`) }]);
    return JSON.stringify({ auths: Object.fromEntries(auths) });
  };
  const runtime = { 'docker.io': 'hub', 'a.test': 'host', 'a.test/team': 'team', 'b.test/x': 'x' };
  const HOME = t.testdir({
    run: { containers: { 'auth.json': file({ ...runtime, 'd.test': 'podman' }) } },
    '.config': { containers: { 'auth.json': file({ 'a.test': 'later', 'c.test': 'lasting' }) } },
    'config.json': file({ 'd.test': 'docker' }),
    named: file({ 'd.test': 'named' }),
    broken: '{',
  });
  const userOf = (image: string, named?: string) => {
    const env = { HOME, DOCKER_CONFIG: HOME, XDG_RUNTIME_DIR: join(HOME, 'run') };
    const header = registryAuthOf(
      image,
      { ...env, REGISTRY_AUTH_FILE: named && join(HOME, named) },
      () => {},
    );
    return header && JSON.parse(Buffer.from(header, 'base64url').toString()).username;
  };
  for (const [image, user] of [
    ['nginx', 'hub'],
    ['a.test/team/app:1', 'team'],
    ['a.test/teams/app', 'host'],
    ['b.test/x:1', 'x'],
    ['b.test/y', undefined],
    ['c.test/app', 'lasting'],
    ['d.test/app', 'docker'],
  ] as const)
    t.equal(userOf(image), user, image);
  t.equal(userOf('d.test/app', 'named'), 'named');
  t.throws(() => userOf('nginx', 'broken'), { message: /malformed.*podman login/ });
});

t.test('warns if there is no login for an image that is pulled', async (t) => {
  loginOf('a.test/x', {});
  t.match(warnings, [/found no login for a\.test: .*'docker login a\.test'/]);
  loginOf('nginx', {});
  t.match(warnings, [/found no login for Docker Hub/]);
  loginOf('host', {});
  t.strictSame(warnings, []);
});
