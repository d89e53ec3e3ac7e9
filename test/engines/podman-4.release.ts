// @covers src/runtime/engine
import { PODMAN_4 } from './engines.js';
import { testPlatform } from './platform.js';

testPlatform('podman 4.3', { engine: PODMAN_4, info: { ServerVersion: /^4\.3\./ } });
