// biome-ignore lint/correctness/useImportExtensions: The file is not compiled from TypeScript.
export { TOOLS_CACHE, toolFolder } from '../../scripts/tool-paths.mjs';
