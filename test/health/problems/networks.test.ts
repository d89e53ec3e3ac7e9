import t from 'tap';
import { findProblems } from '../../../src/features/problems.ts';
import { exactly } from '../../support/exactly.ts';
import { makeFacts } from './facts.ts';

const problemsOf = (name: string, used: number, total = 253) => {
  const addressUse = [{ name, isIngress: name === 'ingress', used, total }];
  return findProblems({ ...makeFacts(), addressUse }).problems;
};

t.test('a network is noted from four fifths of its addresses on', async (t) => {
  t.same(problemsOf('back', 202), []);
  t.same(problemsOf('back', 0, 0), [], 'a range with one address is counted as none');
  t.match(problemsOf('back', 203), {
    length: 1,
    0: {
      code: 'network_filling',
      severity: 'note',
      object: { kind: 'network', name: 'back' },
      summary: 'network back: 203 of its 253 IPv4 addresses are in use',
    },
  });
  t.match(problemsOf('back', 16, 13), exactly([{ severity: 'note', summary: /16 of its 16/ }]));
});

t.test('only a full ingress network is a warning', async (t) => {
  t.match(problemsOf('ingress', 252), exactly([{ severity: 'note', remedy: /--ingress/ }]));
  t.match(problemsOf('ingress', 253), exactly([{ severity: 'warning' }]));
});
