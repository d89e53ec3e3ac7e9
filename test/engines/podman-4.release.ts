import { PODMAN_4 } from './engines.ts';
import { testPlatform } from './platform.ts';

testPlatform('podman 4.3', { engine: PODMAN_4, info: { ServerVersion: /^4\.3\./ } });
