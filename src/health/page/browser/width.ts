import { useLayoutEffect, useRef, useState } from 'preact/hooks';

/** Follows the width of the element that gets the reference `box`. */
export function useWidth(initialPx: number) {
  const box = useRef<HTMLDivElement>(null);
  const [width, setWidth] = useState(initialPx);
  useLayoutEffect(() => {
    const measure = () => setWidth(box.current!.clientWidth);
    const resizes = new ResizeObserver(measure);
    resizes.observe(box.current!);
    measure();
    return () => resizes.disconnect();
  }, []);
  return { box, width };
}
