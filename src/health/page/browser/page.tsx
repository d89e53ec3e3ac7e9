import { render } from 'preact';
import type { Page } from '../core/page.ts';
import { PageView } from './blocks.tsx';
import { Live } from './live.tsx';

const content: Page | 'live' = JSON.parse(document.getElementById('content')!.textContent);
render(
  content === 'live' ? <Live /> : <PageView page={content} />,
  document.getElementById('root')!,
);
