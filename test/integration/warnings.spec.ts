import assert from 'node:assert/strict'
import { setImmediate as nextTurn } from 'node:timers/promises'
import type { Agent } from '../../src/index.ts'
import { recordingLogger } from '../kit/logger.ts'
import { meshOf } from '../kit/mesh.ts'
import { until } from '../kit/until.ts'

describe('warnings over real sockets', () => {
  it('name the agents of a cycle and the remedy', async () => {
    const { logger, entries } = recordingLogger()
    await using mesh = await meshOf({ logger }, { logger })
    const [home, away] = mesh.nodes
    const planner: Agent = await home.agent('planner', {
      receive: () => nextTurn().then(() => planner.send('coder', 1))
    })
    const coder: Agent = await away.agent('coder', { receive: async () => await coder.send('planner', 1) })
    const user = await home.agent('user')
    user.send('planner', 0).catch(() => {})
    await until('the warning', () => entries('send-cycle').length > 0)
    const [{ level, message }] = entries('send-cycle') as [ReturnType<typeof entries>[0]]
    assert.equal(level, 'warn')
    for (const part of [/"planner"/, /"coder"/, /Do not await/, /"concurrency"/]) assert.match(message, part)
  })
})
