/**
 * The flooding process: `attacker.ts <flood> <address>`. It uses as much CPU time as its parent, the node under test.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { floods } from '../../../test/kit/floods/index.ts'
import { cpuSecondsOf } from '../harness/other-process.ts'

const [kind, address = ''] = process.argv.slice(2)
process.on('disconnect', () => process.exit())
// Keep running when the target closes connections.
for (const event of ['unhandledRejection', 'uncaughtException']) process.on(event, () => {})
const flood = await floods[kind as keyof typeof floods](address)
process.send?.('ready')
const before = process.cpuUsage()
const victimBefore = cpuSecondsOf(process.ppid)
for (;;) {
  await flood.stroke()?.catch(() => {})
  // Yield at least once, so that writes are flushed.
  do await sleep(1)
  while (spent() > cpuSecondsOf(process.ppid) - victimBefore)
}

function spent(): number {
  const { user, system } = process.cpuUsage(before)
  return (user + system) / 1e6
}
