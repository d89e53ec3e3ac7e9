import t from 'tap';
import { isWrong } from './clients.ts';

t.test("another service's answer is wrong, except at the VIP of a removed service", async (t) => {
  for (const [way, answer, isRemoved, expected] of [
    ['port', {}, false, false],
    ['port', { service: 'shop' }, true, false],
    ['port', { service: 'admin' }, false, true],
    ['port', { service: 'admin' }, true, true],
    ['task', { service: 'admin' }, false, true],
    ['vip', { service: 'admin' }, false, true],
    ['vip', { service: 'admin' }, true, false],
    ['name', { service: 'admin', isNameGone: true }, false, true],
    ['name', { service: 'admin', isNameGone: false }, true, true],
    ['name', { service: 'admin', isNameGone: true }, true, false],
  ] as const) {
    const question = { service: 'shop', way, host: '', port: 80, protocol: 'tcp' } as const;
    t.equal(
      isWrong(question, answer, isRemoved),
      expected,
      JSON.stringify([way, answer, isRemoved]),
    );
  }
});
