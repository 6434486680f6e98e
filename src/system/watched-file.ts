/** Reads a text file and polls it for changes. */

import { unwatchFile, watchFile } from 'node:fs'
import { readTextFile } from './text-file.ts'

/** Polling also sees files that editors and orchestrators replace, which a watch on the old file would miss. */
const POLL_MS = 1_000

export interface WatchedFile {
  readonly path: string
  readonly text: string
  /** Calls `changed` with each new content or read error. Returns a function that stops watching. */
  follow(changed: (text: string | Error) => void): () => void
}

/** Rejects as `readFile` does. */
export async function openWatched(path: string): Promise<WatchedFile> {
  const text = await readTextFile(path)
  return { path, text, follow: (changed) => follow(path, text, changed) }
}

function follow(path: string, known: string, changed: (text: string | Error) => void): () => void {
  let last: string | undefined = known
  let stopped = false
  const reload = async (): Promise<void> => {
    const text = await readTextFile(path).catch((error: Error) => error)
    if (stopped || text === last) return
    last = typeof text === 'string' ? text : undefined
    changed(text)
  }
  const onChange = (): void => void reload()
  watchFile(path, { interval: POLL_MS, persistent: false }, onChange)
  // The file may have changed before the watch started.
  onChange()
  return () => {
    stopped = true
    unwatchFile(path, onChange)
  }
}
