// @covers src/runtime/engine
import { PODMAN_5 } from './engines.js';
import { testPlatform } from './platform.js';

testPlatform('podman 5', { engine: PODMAN_5, info: { ServerVersion: /^5\./ } });
