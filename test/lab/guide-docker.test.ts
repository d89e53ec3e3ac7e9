import t from 'tap';
import { followGuide, skipGuide } from './guide.ts';

t.test('the lab guide works with docker', { skip: skipGuide('docker') }, (t) =>
  followGuide(t, 'docker'),
);
