import dns from 'node:dns';
import { Socket } from 'node:net';
import { setImmediate as settle } from 'node:timers/promises';
import t, { type Test } from 'tap';
import type { HostPort } from '../../../src/base/host-port.ts';
import { dialHost } from '../../../src/base/io/dial-host.ts';
import { until } from '../../support/until.ts';

const [V4, V6, OTHER_V6] = ['192.0.2.1', '2001:db8::1', '2001:db8::2'];

/** Dials a name with these addresses. The test decides how each attempt ends, so nothing is sent. */
function dial(t: Test, ...addresses: string[]) {
  const found = addresses.map((address) => ({ address, family: address.includes(':') ? 6 : 4 }));
  t.capture(dns, 'lookup', (_name, _options, done) => done(null, found));
  const attempts = new Map<string, PromiseWithResolvers<Socket> & { signal: AbortSignal }>();
  const begin = ({ address }: HostPort, signal: AbortSignal) => {
    const attempt = { ...Promise.withResolvers<Socket>(), signal };
    attempts.set(address, attempt);
    return attempt.promise;
  };
  const cancel = new AbortController();
  const attemptOf = async (address: string) => {
    await until(`${address} is dialled`, 30_000, () => attempts.has(address));
    return attempts.get(address) ?? Promise.reject();
  };
  return {
    attempts,
    cancel,
    attemptOf,
    result: dialHost({ address: 'dual.test', port: 443 }, cancel.signal, begin),
    fail: async (address: string, code: string) =>
      (await attemptOf(address)).reject(Object.assign(new Error(`connect ${code}`), { code })),
  };
}

t.test('a slow attempt stays open while the other family fails', async (t) => {
  const { result, attemptOf, fail } = dial(t, V4, V6);
  await fail(V6, 'ENETUNREACH');
  await settle();
  const [slow, socket] = [await attemptOf(V4), new Socket()];
  t.notOk(slow.signal.aborted);
  slow.resolve(socket);
  t.equal(await result, socket);
});

t.test('a black-holed family is passed, and its late connection closed', async (t) => {
  const { result, attempts, attemptOf } = dial(t, V6, OTHER_V6, V4);
  const [socket, late] = [new Socket(), new Socket()];
  (await attemptOf(V4)).resolve(socket);
  t.equal(await result, socket);
  t.strictSame([...attempts.keys()].slice(0, 2), [V6, V4], 'the families alternate');
  const lost = await attemptOf(V6);
  t.ok(lost.signal.aborted);
  lost.resolve(late);
  await settle();
  t.strictSame([socket.destroyed, late.destroyed], [false, true]);
});

t.test('the error is that of the address which came furthest', async (t) => {
  for (const [codes, code] of [
    [['ENETUNREACH', 'ETIMEDOUT'], 'ETIMEDOUT'],
    [['ETIMEDOUT', 'ECONNREFUSED'], 'ECONNREFUSED'],
    [['ENETUNREACH', 'ENETUNREACH'], 'ENETUNREACH'],
  ] as const) {
    const { result, fail } = dial(t, V6, V4);
    const rejected = t.rejects(result, { code, message: `connect ${code}` });
    await fail(V6, codes[0]);
    await fail(V4, codes[1]);
    await rejected;
  }
});

t.test('a cancellation ends all attempts', async (t) => {
  const { result, attempts, attemptOf, cancel } = dial(t, V6, V4);
  await attemptOf(V4);
  cancel.abort(new Error('enough'));
  await t.rejects(result, { message: 'enough' });
  t.ok(attempts.values().every(({ signal }) => signal.aborted));
});
