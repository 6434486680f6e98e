/** A voter, or else a worker that interprets programs. The parent process plays the service that their steps call. */

import { EventEmitter, once } from 'node:events'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Observer } from '../../scripts/simulate/scenarios/interruptions/interpreter.ts'
import { startWorker } from '../../scripts/simulate/scenarios/interruptions/node-worker.ts'
import type { PaidStep, Place } from '../../scripts/simulate/scenarios/interruptions/program.ts'
import { createNode } from '../../src/index.ts'

export type Report = { kind: 'up' | 'stopping' } | { kind: 'called'; step: PaidStep; place: Place; key: string }

export interface Answer {
  readonly key: string
  readonly fails: boolean
}

const report = (message: Report) => process.send!(message)
const options = JSON.parse(process.argv[2]!)
const answers = new EventEmitter()
process.on('message', ({ key, fails }: Answer) => answers.emit(key, fails))
process.once('disconnect', () => process.exit(1))

const service: Observer = {
  async pay(step, { path, round }, key) {
    report({ kind: 'called', step, place: { path, round }, key })
    const [fails] = await once(answers, key)
    return fails
  },
  isFirstVisit: () => false
}

const node = await createNode(options)
process.once('SIGTERM', () => {
  void node.stop().then(() => process.exit(0))
  report({ kind: 'stopping' })
})
if (options.controlPlane === undefined) await startWorker(node, { concurrency: 16, observe: () => service, sleep })
report({ kind: 'up' })
