import { render } from 'preact';
import type { Page } from '../core/page.js';
import { PageView } from './blocks.js';
import { Live } from './live.js';

const content: Page | 'live' = JSON.parse(document.getElementById('content')!.textContent);
render(
  content === 'live' ? <Live /> : <PageView page={content} />,
  document.getElementById('root')!,
);
