export { TOOLS_CACHE, toolFolder } from '../../scripts/tool-paths.mjs';
