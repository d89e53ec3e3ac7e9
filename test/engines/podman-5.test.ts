import { PODMAN_5 } from './engines.ts';
import { testPlatform } from './platform.ts';

testPlatform('podman 5', { engine: PODMAN_5, info: { ServerVersion: /^5\./ } });
