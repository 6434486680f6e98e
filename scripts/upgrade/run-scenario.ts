/** The child process of `main.ts`. It runs a scenario, reports the facts that its test needs, and waits to be killed. */

import { rewindClock } from './clock.ts'
import { Recording } from './recording.ts'

/** It lies in the past, so a test that depends on the real date fails at once, and not years later. */
const START = Date.parse('2017-01-05T11:00:00Z')

const [scenario, version, root, folder] = process.argv.slice(2) as [string, string, string, string]
rewindClock(START)
// Stored errors would contain the paths of this machine.
Error.stackTraceLimit = 0
// The channel keeps the process alive while only the nodes' unreferenced timers are pending.
process.on('disconnect', () => process.exit(1))

const { record } = await import(`./scenarios/${scenario}.ts`)
const facts = await record(await Recording.of(version, root, folder))
process.send!({ ...facts, recordedAt: Date.now() })
