import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { createProbe } from '../../../src/dataplane/host/io/probe.js';

t.test("a probe remembers a program's result, but not its absence", async (t) => {
  const { PATH } = process.env;
  t.teardown(() => Object.assign(process.env, { PATH }));
  const dir = t.testdir();
  process.env['PATH'] = dir;
  for (const code of [0, 1]) {
    const file = join(dir, `exits-${code}`);
    const install = (exit: number) =>
      writeFileSync(file, `#!/bin/sh\necho ${exit} >>"$0.runs"; exit ${exit}`, { mode: 0o755 });
    const probe = createProbe(`exits-${code}`, []);
    t.equal(await probe(), false, 'not installed');
    install(127);
    t.equal(await probe(), false, 'its libraries are missing');
    install(code);
    t.strictSame([await probe(), await probe()], [code === 0, code === 0]);
    t.equal(readFileSync(`${file}.runs`, 'utf8'), `127\n${code}\n`);
  }
});
