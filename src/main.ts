import { applyMemorySettings } from './base/io/memory-settings.js';

// May replace the process with execve(2), so the program is loaded after it.
if (process.argv[2] === 'agent') await applyMemorySettings();
await import('./run-cli.js');
