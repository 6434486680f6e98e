import { rm } from 'node:fs/promises'

// Deletes the previous build output, so that stale files are not packaged.
await rm(new URL('../dist', import.meta.url), { recursive: true, force: true })
