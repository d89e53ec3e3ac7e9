import * as z from 'zod';

export const name = z.string().min(1).max(1024);
export const text = z.string().max(16_384);
export const port = z.int().min(1).max(65_535);
export const count = z.int().min(0);
/** Random; joins the steps of one command. */
export const run = z.uint32();
