import type { IncomingMessage } from 'node:http';
import { Readable } from 'node:stream';
import t from 'tap';
import { pullImage } from '../../../src/runtime/engine/io/pull.ts';

/** Delivers the body one byte at a time. */
async function respond(statusCode: number, body: string) {
  const chunks = [...Buffer.from(body)].map((byte) => Buffer.of(byte));
  return Object.assign(Readable.from(chunks), { statusCode }) as IncomingMessage;
}

t.test('a pull names one tag or digest', async (t) => {
  for (const [image, query] of Object.entries({
    busybox: 'fromImage=busybox&tag=latest',
    'h:5000/a/b:1': 'fromImage=h%3A5000%2Fa%2Fb&tag=1',
    'a@sha256:ab': 'fromImage=a&tag=sha256%3Aab',
  })) {
    const paths: string[] = [];
    await pullImage(({ path }) => {
      paths.push(path);
      return respond(200, '');
    }, image);
    t.strictSame(paths, [`/images/create?${query}`]);
  }
});

t.test('each form of failure is detected, and nothing else', async (t) => {
  for (const [status, body, expected] of [
    [200, '{"error":"refusé"}', 'refusé'],
    [200, '{"errorDetail":{"message":"no space"}}\r\n{"status":"done"}\n', 'no space'],
    [200, '{"errorDetail":{"code":401}}', 'the engine reported error 401'],
    [200, '{"id":7,"error":"denied","errorDetail":null}', 'denied'],
    [404, '{"message":"no such image"}', 'no such image'],
    [502, 'Bad Gateway', 'pulling app failed with status 502'],
    [200, '{"status":"error","error":"","errorDetail":{}}\nnull\ntext\n\n', undefined],
  ] as const)
    t.equal(
      await pullImage(() => respond(status, `{"status":"Pulling"}\n${body}`), 'app'),
      expected,
      body,
    );
});
