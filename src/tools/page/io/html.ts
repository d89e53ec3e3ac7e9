import { createHash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { builtProgram } from '../../../base/io/package-root.js';
import type { Page } from '../core/page.js';

const hashOf = (text: string) => `'sha256-${createHash('sha256').update(text).digest('base64')}'`;

/**
 * One self-contained HTML file: the program of `tools/page/browser`, and the page as JSON.
 *
 * @param page `live`: the status page, which requests its content from the agent.
 */
export function pageHtml(page: Page | 'live'): string {
  const script = readFileSync(builtProgram('page.js'), 'utf8');
  const style = readFileSync(builtProgram('page.css'), 'utf8');
  const policy = [
    "default-src 'none'",
    "base-uri 'none'",
    'img-src data:',
    `script-src ${hashOf(script)}`,
    `style-src ${hashOf(style)}`,
    ...(page === 'live' ? ["connect-src 'self'"] : []),
  ];
  // Without `<`, no text can end the element or open a comment (HTML §4.12.1.3).
  const content = JSON.stringify(page).replaceAll('<', '\\u003c');
  return `<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<meta http-equiv="Content-Security-Policy" content="${policy.join('; ')}">
<link rel="icon" href="data:,">
<title>Shoal</title>
<style>${style}</style>
<div id="root"></div>
<noscript>This page needs JavaScript.</noscript>
<script type="application/json" id="content">${content}</script>
<script>${script}</script>
</html>
`;
}
