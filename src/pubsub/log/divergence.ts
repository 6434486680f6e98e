import type { LogEntry, LogMark } from '../../../protocols/publish-subscribe/messages.ts'
import type { ReadableLog } from './types.ts'

const SCAN_BYTES = 65_536

/**
 * Checks a reader's mark against a log, like Raft's consistency check with an entry's time in place of its term. A log
 * that was restored from a copy gives old sequence numbers to new entries, and those have other times.
 *
 * Returns undefined if the log continues the history that the reader saw. Otherwise returns a sequence number above
 * which all entries written since the restore lie. Rejects with `ERR_STORAGE` or `ERR_CORRUPT`.
 */
export async function findDivergence(log: ReadableLog, mark: LogMark): Promise<number | undefined> {
  if (mark.sequence < log.first) return undefined
  if (mark.sequence <= log.last) {
    const entry = await find(log, mark.sequence - 1, () => true)
    if (entry !== undefined && entry.time < mark.time) return 0 // The clock went back too, so times tell nothing.
    if (entry?.time === mark.time) return undefined
    if (entry?.sequence !== mark.sequence) {
      // The marked entry is in a hole. Only an earlier entry with a later time proves a divergence.
      if ((await lastNotAfter(log, mark.time)) >= mark.sequence) return undefined
    }
  }
  // The entries of the current run are new whatever its clock says.
  return Math.min(await lastNotAfter(log, mark.time), log.began ?? log.last)
}

async function lastNotAfter(log: ReadableLog, time: number): Promise<number> {
  const later = await find(log, log.before(time + 1), (entry) => entry.time > time)
  return later === undefined ? log.last : later.sequence - 1
}

async function find(
  log: ReadableLog,
  after: number,
  test: (entry: LogEntry) => boolean
): Promise<LogEntry | undefined> {
  const scan = log.scan(after)
  try {
    for (let at = after; at < log.last; ) {
      const { to, entries } = await scan.next(SCAN_BYTES)
      const found = entries.find(test)
      if (found !== undefined) return found
      at = to
    }
    return undefined
  } finally {
    scan.close()
  }
}
