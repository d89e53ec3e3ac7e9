import { readFileSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { LogOutput, openLog } from '../../../src/agent/host/log.ts';
import { readFileTail, takeLastLines } from '../../../src/agent/host/log-tail.ts';

t.test('a line about another node has the key node once', async (t) => {
  const logFile = join(t.testdir(), 'log');
  const log = openLog({ logLevel: 'info', logFile, hostname: 'alpha' }).child({ part: 'control' });
  log.info({ node: 'beta', role: 'worker' }, 'node joined');
  log.info('agent stopped');
  log.warn({ err: new Error('full') }, 'node state not saved');
  const [joined, stopped, failed] = readFileSync(logFile, 'utf8').split('\n');
  t.match(joined, '"node":"alpha","part":"control","aboutNode":"beta","role":"worker","msg":');
  t.match(stopped, '"node":"alpha","part":"control","msg":');
  t.match(failed, '"message":"full"');
});

t.test(
  'the recent lines are whole, bounded, and include those of the previous agent',
  async (t) => {
    const logFile = join(t.testdir(), 'log');
    const old = `${'x'.repeat(999)}\n`;
    writeFileSync(logFile, old.repeat(2000));
    const output = new LogOutput(logFile);
    output.write('new\n');
    t.equal(await output.readRecent(), `${old.repeat(524)}new\n`);
    t.equal(await readFileTail('/dev/null'), undefined, 'only a regular file is read');
    t.strictSame(
      [9, 6, 5, 2].map((bytes) => takeLastLines('ab\ncd\nef\n', bytes)),
      ['ab\ncd\nef\n', 'cd\nef\n', 'ef\n', ''],
    );
  },
);

t.test('a renamed log goes on in a new file when it is opened again', async (t) => {
  const logFile = join(t.testdir(), 'log');
  const output = new LogOutput(logFile);
  renameSync(logFile, `${logFile}.1`);
  output.write('old\n');
  output.open(logFile);
  output.write('new\n');
  t.equal(readFileSync(`${logFile}.1`, 'utf8'), 'old\n');
  t.equal(readFileSync(logFile, 'utf8'), 'new\n');
});
