/** The URLs from which an inline program in a child process imports the library. */

import { bundled } from './bundled.ts'

export const LIBRARY = bundled(new URL('../../src/index.ts', import.meta.url))
export const TEST_KIT = bundled(new URL('../../src/testing/index.ts', import.meta.url))
