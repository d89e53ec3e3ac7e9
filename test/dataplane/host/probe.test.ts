import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { createProbe } from '../../../src/dataplane/host/io/probe.ts';

t.test("a probe remembers a program's result until the program changes", async (t) => {
  const { PATH } = process.env;
  t.teardown(() => Object.assign(process.env, { PATH }));
  const dir = t.testdir();
  process.env['PATH'] = dir;
  for (const code of [0, 1]) {
    const file = join(dir, `exits-${code}`);
    const install = (exit: number) =>
      writeFileSync(file, `#!/bin/sh\necho ${exit} >>"$0.runs"; exit ${exit}`, { mode: 0o755 });
    const probe = createProbe(`exits-${code}`, []);
    t.strictSame(await probe(), { isUsable: false }, 'not installed');
    install(127);
    const unpacking = { isUsable: false, error: 'exit code 127' };
    t.strictSame([await probe(), await probe()], [unpacking, unpacking], 'libraries are missing');
    install(code);
    const result = code === 0 ? { isUsable: true } : { isUsable: false, error: 'exit code 1' };
    t.strictSame([await probe(), await probe()], [result, result]);
    t.equal(readFileSync(`${file}.runs`, 'utf8'), `127\n127\n${code}\n`);
    writeFileSync(file, '#!/bin/sh\nprintf "Error: no support\\n^^^" >&2; exit 1');
    t.strictSame(await probe(), { isUsable: false, error: 'Error: no support' }, 'replaced');
    rmSync(file);
    t.strictSame(await probe(), { isUsable: false }, 'removed');
  }
});
