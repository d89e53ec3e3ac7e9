import * as z from 'zod';

export const nameField = z.string().min(1).max(1024);
export const textField = z.string().max(16_384);
export const port = z.int().min(1).max(65_535);
export const countField = z.int().min(0);
/** Random; joins the steps of one command. */
export const run = z.uint32();
