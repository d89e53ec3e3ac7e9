/** Opening a tunnel waits for a member that is slow or has just joined, but not for one that is gone. */
import { setImmediate } from 'node:timers/promises';
import t, { type Test } from 'tap';
import { until } from '../../support/until.ts';
import { checkEcho, openSlowLink } from './slow-link.ts';

const UNREACHABLE = /^node b is unreachable/;

/** Resolves to the error's message if the opening fails without any wait. */
const peek = (opening: Promise<unknown>) =>
  Promise.race([opening.then((error) => (error as Error).message), setImmediate('waiting')]);

/** `b` has been admitted to a running swarm, and SWIM has not heard of it yet. */
async function openWithJoiner(t: Test) {
  const link = await openSlowLink(t);
  link.a.setAdmitted(new Map());
  link.admit();
  return link;
}

t.test('waits for a handshake that takes 12 s', async (t) => {
  const { admit, gate, list, open, pass } = await openSlowLink(t);
  gate.hold();
  admit();
  list('alive');
  const opening = open();
  await until(() => gate.heldCount > 0);
  await pass(12_000);
  gate.release();
  t.equal(await checkEcho(await opening), 'works');
});

t.test('waits for a connected member that is busy for 25 s', async (t) => {
  const { connect, gate, open, pass } = await openSlowLink(t);
  await connect();
  gate.hold();
  const opening = open();
  await pass(25_000);
  gate.release();
  t.equal(await checkEcho(await opening), 'works');
});

t.test('gives up on a live member after 30 s, and on a frozen one after 10 s', async (t) => {
  const { connect, gate, list, open, pass } = await openSlowLink(t);
  await connect();
  gate.hold();
  const whileAlive = open();
  await pass(31_000);
  t.match(await peek(whileAlive), UNREACHABLE);
  list('restarting');
  const whileFrozen = open();
  await pass(11_000);
  t.match(await peek(whileFrozen), UNREACHABLE);
});

t.test("dials again if the member's recovery cancels the dial", async (t) => {
  const { admit, gate, list, open } = await openSlowLink(t);
  gate.hold();
  admit();
  list('suspect');
  const opening = open();
  await until(() => gate.heldCount > 0);
  list('alive');
  gate.release();
  t.equal(await checkEcho(await opening), 'works');
});

t.test('dials again if the connection closes before the member has answered', async (t) => {
  const { connect, gate, open } = await openSlowLink(t);
  await connect();
  gate.hold();
  const opening = open();
  await until(() => gate.heldCount > 0);
  gate.cut();
  gate.release();
  t.equal(await checkEcho(await opening), 'works');
});

t.test('waits until a member that has just joined is listed and listens', async (t) => {
  const { gate, list, open, pass, port } = await openWithJoiner(t);
  gate.close();
  const opening = open();
  await pass(4_000);
  // A probe finds its port closed, and later SWIM starts before libp2p listens.
  for (const state of ['restarting', 'alive'] as const) {
    list(state);
    await pass(4_000);
  }
  await gate.listen(port);
  t.equal(await checkEcho(await opening), 'works');
});

t.test('does not wait for a new member that is dead', async (t) => {
  const { list, open } = await openWithJoiner(t);
  list('dead');
  t.match(await peek(open()), UNREACHABLE);
});

t.test('does not wait for a new member that has connected and then exited', async (t) => {
  const { a, connect, gate, list, open } = await openWithJoiner(t);
  await connect();
  gate.close();
  list('restarting');
  await until(() => a.stats().connections === 0);
  t.match(await peek(open()), UNREACHABLE);
});

t.test('does not wait for a member that joined over a minute ago', async (t) => {
  const { admit, open, pass } = await openWithJoiner(t);
  await pass(61_000);
  admit();
  t.match(await peek(open()), UNREACHABLE);
});

t.test('does not wait for an absent member that joined before this process started', async (t) => {
  const { admit, open } = await openSlowLink(t);
  admit();
  t.match(await peek(open()), UNREACHABLE);
});
