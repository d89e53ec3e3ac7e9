export const withoutStack = (name: string, stack: string | undefined): string =>
  stack !== undefined && name.startsWith(`${stack}_`) ? name.slice(stack.length + 1) : name;
