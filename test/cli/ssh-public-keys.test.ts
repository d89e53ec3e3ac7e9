import t from 'tap';
import { parseSshPublicKeys } from '../../src/cli/ssh-public-keys.ts';
import { ed25519Key } from '../support/ssh-key.ts';

const type = 'ssh-ed25519';
const [a, b] = [ed25519Key('a'), ed25519Key('b')];

t.test('reads every key of a file', async (t) => {
  const wrapped = a.replace(/.{20}/g, '$&\r\n');
  for (const [text, ...keys] of [
    [`\n# ${type} ${b}\r  ${type}\t${a} my laptop\n\nRegards`, a],
    [`${type} ${a}\n${type} ${b}\n${type} ${a}`, a, b],
    [`${type} ${wrapped} me\n${type}\n${b}\nme`, a, b],
    [
      `---- BEGIN SSH2 PUBLIC KEY ----\nComment: "my \\\nkey"\n${wrapped}\n---- END SSH2 PUBLIC KEY ----`,
      a,
    ],
  ] as const)
    t.strictSame(
      parseSshPublicKeys(text),
      keys.map((base64) => ({ type, base64 })),
    );
});

t.test('names the cause of a refusal', async (t) => {
  for (const [text, message] of [
    ['', /give a file/],
    ['-----BEGIN OPENSSH PRIVATE KEY-----', /private key/],
    [`${type} ${a}\n${type} ${b.slice(0, -4)} me`, /line 2 is incomplete/],
    [`ssh-rsa ${a}`, /corrupt/],
    [`${type} AAAA`, /incomplete/],
    [`from="10.0.0.1" ${type} ${a}`, /line 1 has options/],
    [`${type} ${a}\n`.repeat(33), /more than 32/],
  ] as const)
    t.throws(() => parseSshPublicKeys(text), message);
});
