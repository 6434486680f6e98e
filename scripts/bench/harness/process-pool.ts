import { Forked } from './process.ts'

/** Idle child processes that can be reused, by entry point. They exit with the parent. */
const idle = new Map<string, Forked<unknown>[]>()

/** A process that is fresh, or, where it may be `used`, one that has made other measurements. */
export function acquireProcess<Calls>(entry: URL, used = false, deadline?: number): Forked<Calls> {
  const known = used ? idle.get(entry.href)?.pop() : undefined
  known?.hold(true)
  return (known as Forked<Calls> | undefined) ?? new Forked<Calls>(entry, deadline)
}

/** To be called where its measurement went well. */
export function releaseProcess(entry: URL, child: Forked<unknown>): void {
  child.hold(false)
  const others = idle.get(entry.href)
  if (others === undefined) idle.set(entry.href, [child])
  else others.push(child)
}
