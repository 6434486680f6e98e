import { flushCompileCache } from 'node:module'
import type { Answer, Call } from './calls.ts'

/** Serves the parent's calls, and exits with the parent. */
export function serveCalls<Calls extends object>(calls: Calls): void {
  // Voters are killed, so they would never save their compiled modules for the next process.
  flushCompileCache()
  // Ignore send errors: if the parent has exited, 'disconnect' ends this process.
  const send = (answered: Answer) => process.send?.(answered, undefined, undefined, () => {})
  process.on('message', async ({ id, name, args }: Call) => {
    try {
      const call = calls[name as keyof Calls] as (...args: unknown[]) => Promise<unknown>
      send({ id, value: await call(...args) })
    } catch (error) {
      send({ id, error: error instanceof Error ? (error.stack ?? error.message) : String(error) })
    }
  })
  process.on('disconnect', () => process.exit())
}
