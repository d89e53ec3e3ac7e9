import t from 'tap';
import { outcomeOf } from './api.ts';

t.test('derives the outcome of a write from its reply', async (t) => {
  const answer = (status: number, message = '', stale = false) =>
    outcomeOf({ kind: 'answer', status, value: { message }, stale });
  t.equal(answer(201), 'done');
  t.equal(answer(409), 'exists');
  t.equal(answer(404), 'missing');
  t.equal(
    answer(404, '', true),
    'refused',
    'a stale 404 does not prove that the object is missing',
  );
  t.equal(answer(500, 'rpc error: update out of sequence'), 'conflict');
  t.equal(answer(500, 'The swarm does not have a leader.'), 'refused');
  t.equal(answer(500, 'the managers lost each other'), 'unknown');
  t.equal(outcomeOf({ kind: 'unsent', why: 'ECONNREFUSED' }), 'refused');
  t.equal(outcomeOf({ kind: 'unknown', why: 'timeout' }), 'unknown');
});
