import t from 'tap';
import { exactly } from '../support/exactly.ts';
import { History } from './history.ts';

t.test('accepts a linearizable history', async (t) => {
  const history = new History();
  history.addObject('a', { kind: 'create', data: 'x' }, 1, 'done');
  history.addObject('a', { kind: 'read' }, 2, 'x');
  history.addObject('b', { kind: 'create', data: 'y' }, 3, undefined);
  history.addRegister('r', { kind: 'swap', from: '-', to: '1' }, 4, 'done');
  history.addRegister('r', { kind: 'read' }, 5, '1');
  t.strictSame(history.checkOrder(), []);
  t.strictSame(history.checkFinal(new Map([['a', ['x']]])), []);
});

t.test('finds lost, duplicate and changed objects', async (t) => {
  const history = new History();
  history.addObject('a', { kind: 'create', data: 'x' }, 1, 'done');
  t.match(
    history.checkFinal(new Map()),
    exactly([/^lost: a was acknowledged and does not exist$/]),
  );
  t.match(history.checkFinal(new Map([['a', ['x', 'x']]])), exactly([/^a exists 2 times$/]));
  t.match(
    history.checkFinal(new Map([['a', ['z']]])),
    exactly([/^a contains z, acknowledged was x$/]),
  );
  history.refuse('c', 'no leader');
  const found = new Map([
    ['a', ['x']],
    ['c', ['x']],
  ]);
  t.match(history.checkFinal(found), exactly([/^c exists although it was refused: no leader$/]));
});

t.test('finds an object that was created twice', async (t) => {
  const history = new History();
  for (const callMs of [1, 5])
    history.addObject('a', { kind: 'create', data: 'x' }, callMs, 'done');
  t.match(history.checkFinal(new Map([['a', ['x']]])), exactly([/^a was acknowledged 2 times$/]));
  t.match(history.checkOrder(), exactly([/^object a: violation/]));
});

t.test('finds a lost update: two swaps from the same value', async (t) => {
  const history = new History();
  history.addRegister('r', { kind: 'swap', from: '-', to: '1' }, 1, 'done');
  history.addRegister('r', { kind: 'swap', from: '-', to: '2' }, 2, 'done');
  t.match(history.checkOrder(), exactly([/^register r: violation/]));
});
