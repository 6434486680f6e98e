/** `phoenix doctor` checks of the Node.js version, the clock, the heap and the open file limit. */

import { heapProblem } from '../../base/decode-budget.ts'
import { versionProblem } from '../../system/node-version.ts'
import { type Check, failure, ok, warning } from './types.ts'

/** Enough for a full mesh of 50 nodes and the agents' own files. */
const MIN_OPEN_FILES = 1_024
/** A clock that shows an earlier date is certainly wrong. */
const EARLIEST = Date.UTC(2025, 0, 1)

export const nodeVersion: Check = () => {
  const { node } = process.versions
  const problem = versionProblem(node)
  return [problem === undefined ? ok('Node.js', node) : failure('Node.js', node, problem)]
}

export const clock: Check = () => {
  const now = Date.now()
  const found = new Date(now).toISOString()
  if (now >= EARLIEST) return [ok('clock', found)]
  return [failure('clock', found, 'set the clock (NTP): deadlines and record expiry depend on it')]
}

export const heap: Check = ({ limits: { decodedBytes } }) => {
  const problem = heapProblem(decodedBytes)
  if (problem !== undefined) return [failure('heap', 'too small for limits.decodedBytes', problem)]
  return [ok('heap', `enough for limits.decodedBytes of ${Math.ceil(decodedBytes / 2 ** 20)} MiB`)]
}

export const openFiles: Check = () => {
  const limit = softLimit()
  if (limit === undefined) return [ok('open files', 'the limit is not known on this system')]
  if (limit === 'unlimited' || Number(limit) >= MIN_OPEN_FILES) return [ok('open files', `at most ${limit}`)]
  return [
    warning('open files', `at most ${limit}`, `raise it: ulimit -n ${MIN_OPEN_FILES} (each connection takes one)`)
  ]
}

interface Report {
  userLimits?: { open_files?: { soft?: number | string } }
}

function softLimit(): number | string | undefined {
  // Otherwise the report does a reverse DNS lookup for every connection.
  const report = process.report as NodeJS.ProcessReport & { excludeNetwork: boolean }
  report.excludeNetwork = true
  return (report.getReport() as Report).userLimits?.open_files?.soft
}
