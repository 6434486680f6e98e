/** The child process of `main.ts`. It runs a scenario, reports the facts that its test needs, and waits to be killed. */

import { rewindClock } from './clock.ts'
import type { Scenario } from './fixtures.ts'
import { Recording } from './recording.ts'
import { record as ai } from './scenarios/ai.ts'
import { record as jobTable } from './scenarios/job-table.ts'
import { record as log } from './scenarios/log.ts'
import { record as node } from './scenarios/node.ts'
import { record as plainVoter } from './scenarios/plain-voter.ts'
import { record as python } from './scenarios/python.ts'
import { record as tickets } from './scenarios/tickets.ts'
import { record as voter } from './scenarios/voter.ts'

const RECORDERS: Record<Scenario, (recording: Recording) => Promise<object>> = {
  node,
  log,
  voter,
  'plain-voter': plainVoter,
  'job-table': jobTable,
  ai,
  python,
  tickets
}

/** It lies in the past, so a test that depends on the real date fails at once, and not years later. */
const START = Date.parse('2017-01-05T11:00:00Z')

const [scenario, version, root, folder] = process.argv.slice(2) as [Scenario, string, string, string]
rewindClock(START)
// Stored errors would contain the paths of this machine.
Error.stackTraceLimit = 0
// The channel keeps the process alive while only the nodes' unreferenced timers are pending.
process.on('disconnect', () => process.exit(1))

const facts = await RECORDERS[scenario](await Recording.of(version, root, folder))
process.send!({ ...facts, recordedAt: Date.now() })
