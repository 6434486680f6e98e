import type { Clock } from '../base/ports.ts'
import type { Directory, Location } from './types.ts'

/** Calls `visit` for each host of a name, until it returns true or `timeout` ms have passed. Resolves with true if the lookup timed out or failed, and never rejects. */
export async function visitHosts(
  { directory, clock }: { directory: Pick<Directory, 'find'>; clock: Clock },
  name: string,
  timeout: number,
  visit: (location: Location) => unknown
): Promise<boolean> {
  const deadline = new AbortController()
  const timer = clock.after(timeout, () => deadline.abort())
  try {
    for await (const location of directory.find(name, { signal: deadline.signal })) if (visit(location) === true) break
  } catch {
    // A lookup that is cut short still contributes the hosts found so far.
    return true
  } finally {
    timer.cancel()
  }
  return deadline.signal.aborted
}
