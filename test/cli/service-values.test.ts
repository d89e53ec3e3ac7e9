import t from 'tap';
import { mountOf, publishOf } from '../../src/cli/service/values.ts';

t.test('an address in --publish is refused, unless it stands for all', async (t) => {
  for (const value of ['127.0.0.1:8080:80', '[::1]:8080:80', 'published=192.0.2.1:8080,target=80'])
    t.throws(() => publishOf(value), { message: /add --label shoal\.bind=\S+$/ }, value);
  for (const value of ['0.0.0.0:8080:80', '[::]:8080:80'])
    t.strictSame(publishOf(value), publishOf('8080:80'), value);
});

t.test("--mount takes Docker's fields for a subpath and for consistency", async (t) => {
  t.strictSame(mountOf('src=a,dst=/a,volume-subpath=b,consistency=Cached'), {
    Type: 'volume',
    Source: 'a',
    Target: '/a',
    Consistency: 'cached',
    VolumeOptions: { Subpath: 'b' },
  });
});
