import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { openLog } from '../../../src/agent/host/log.js';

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
