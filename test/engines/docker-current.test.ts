import { DOCKER_CURRENT } from './engines.ts';
import { testPlatform } from './platform.ts';

testPlatform("Docker 28 or later with containerd's image store, and Node 26", {
  engine: DOCKER_CURRENT,
  info: {
    ServerVersion: /^(2[89]|[3-9]\d)\./,
    DriverStatus: [['driver-type', 'io.containerd.snapshotter.v1']],
  },
  node: 26,
});
