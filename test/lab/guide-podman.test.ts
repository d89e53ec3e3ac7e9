import t from 'tap';
import { followGuide, skipGuide } from './guide.ts';

t.test('the lab guide works with podman', { skip: skipGuide('podman') }, (t) =>
  followGuide(t, 'podman'),
);
