/** A voter, or else a worker whose steps wait for an answer from the parent process. */

import { EventEmitter, once } from 'node:events'
import { JOBS_GROUP } from '../../protocols/replicated-jobs/constants.ts'
import { createNode } from '../../src/index.ts'

export type Report = { kind: 'up' | 'leads' | 'stopping' } | { kind: 'called'; id: string; step: number; key: string }

const report = (message: Report) => process.send!(message)
const [options, steps] = process.argv.slice(2).map((text) => JSON.parse(text))
const answers = new EventEmitter()
process.on('message', (key: string) => answers.emit(key))
process.once('disconnect', () => process.exit(1))

const node = await createNode(options)
process.once('SIGTERM', () => {
  void node.stop().then(() => process.exit(0))
  report({ kind: 'stopping' })
})
if (options.controlPlane === undefined) {
  await node.agent('worker', {
    handle: {
      research: async ({ id }, ctx) => {
        const keys: string[] = []
        for (let step = 0; step < steps; step++) {
          const call = ctx.step('call', async ({ idempotencyKey: key }) => {
            report({ kind: 'called', id, step, key })
            await once(answers, key)
            return key
          })
          keys.push(await call)
        }
        return keys
      }
    }
  })
}
report({ kind: 'up' })
for await (const event of node.events()) {
  if (event.kind === 'consensus-leader' && event.group === JOBS_GROUP && event.leader === String(node.peerId))
    report({ kind: 'leads' })
}
