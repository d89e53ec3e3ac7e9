import { useEffect, useState } from 'preact/hooks';
import { PAGE_PATH, type Page, VIEW_PATH, VIEWS } from '../core/page.ts';
import { PageView } from './blocks.tsx';

const REFRESH_MS = 2000;
const TIMEOUT_MS = 8000;

const currentView = () => location.hash.slice(1) || 'overview';

async function load(view: string, filter: string): Promise<Page> {
  // A reverse proxy or `shoal ui` may serve the page below a prefix.
  const prefix = location.pathname.replace(PAGE_PATH, '').replace(/\/$/, '');
  const url = `${location.origin}${prefix}${VIEW_PATH}?${new URLSearchParams({ view, filter })}`;
  const response = await fetch(url, { signal: AbortSignal.timeout(TIMEOUT_MS), cache: 'no-store' });
  if (!response.ok) throw new Error(`HTTP status ${response.status}`);
  return response.json();
}

/** Requests the view again and again, unless it is paused or its tab is hidden. */
function useView(view: string, filter: string, isPaused: boolean) {
  const [shown, setShown] = useState<{ view: string; page: Page; at: Date }>();
  const [hasFailed, setFailed] = useState(false);
  useEffect(() => {
    let isCurrent = true;
    let timer = 0;
    const refresh = async () => {
      const page = await load(view, filter).catch(() => undefined);
      if (!isCurrent) return;
      setFailed(page === undefined);
      if (page !== undefined) setShown({ view, page, at: new Date() });
      if (!isPaused) schedule();
    };
    const schedule = () => {
      timer = setTimeout(() => (document.hidden ? schedule() : refresh()), REFRESH_MS);
    };
    void refresh();
    return () => {
      isCurrent = false;
      clearTimeout(timer);
    };
  }, [view, filter, isPaused]);
  return { shown, hasFailed };
}

export function Live() {
  const [view, setView] = useState(currentView);
  const [filter, setFilter] = useState('');
  const [isPaused, setPaused] = useState(false);
  const { shown, hasFailed } = useView(view, filter, isPaused);
  useEffect(() => {
    const navigate = () => {
      setView(currentView());
      setFilter('');
      scrollTo(0, 0);
    };
    addEventListener('hashchange', navigate);
    setView(currentView());
  }, []);
  return (
    <>
      <header>
        <strong>Shoal</strong>
        <nav aria-label="Views">
          {Object.entries(VIEWS).map(([name, title]) => (
            <a key={name} href={`#${name}`} aria-current={view.split('/')[0] === name && 'page'}>
              {title}
            </a>
          ))}
        </nav>
        <input
          type="search"
          aria-label="Filter rows"
          placeholder="Filter rows"
          maxLength={200}
          value={filter}
          onInput={(event) => setFilter(event.currentTarget.value)}
        />
        <button type="button" onClick={() => setPaused(!isPaused)}>
          {isPaused ? 'Resume' : 'Pause'}
        </button>
      </header>
      {hasFailed && (
        <p role="alert" class="notice bad">
          The agent does not answer.
          {shown && ` This is the state of ${shown.at.toLocaleTimeString()}.`}
        </p>
      )}
      {shown && <PageView key={shown.view} page={shown.page} />}
    </>
  );
}
