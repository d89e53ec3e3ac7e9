import { fstatSync, openSync } from 'node:fs';
import t from 'tap';
import { defer } from '../../src/base/defer.ts';
import { errorCode, errorMessage, firstError, toError } from '../../src/base/error.ts';
import { ScopedAbortController } from '../../src/base/io/abort-with.ts';
import { ownFd } from '../../src/base/io/own-fd.ts';

t.test('a generator holds its resources until its reader leaves', async (t) => {
  let releases = 0;
  async function* hold() {
    using file = ownFd(openSync('/dev/null', 'r'));
    using work = new ScopedAbortController();
    using _count = defer(() => releases++);
    yield { fd: file.fd, signal: work.signal };
  }
  const holder = hold();
  const { fd, signal } = (await holder.next()).value!;
  t.same([fstatSync(fd).isCharacterDevice(), signal.aborted, releases], [true, false, 0]);
  await holder.return();
  t.same([signal.aborted, releases], [true, 1]);
  t.throws(() => fstatSync(fd), { code: 'EBADF' });
});

t.test("failed disposals do not hide the block's error", async (t) => {
  const full = Object.assign(new Error('disk full'), { code: 'ENOSPC' });
  const failToRelease = () => {
    throw new Error('not released');
  };
  const caught = await Promise.try(() => {
    using _outer = defer(failToRelease);
    using _inner = defer(failToRelease);
    throw full;
  }).catch((error: unknown) => error);
  t.type(caught, SuppressedError);
  for (const error of [caught, full]) {
    t.equal(firstError(error), full);
    t.equal(toError(error), full);
    t.same([errorMessage(error), errorCode(error)], ['disk full', 'ENOSPC']);
  }
});
