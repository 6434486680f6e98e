import assert from 'node:assert/strict'
import { createNode } from '../../src/index.ts'
import { delayProxy } from '../kit/delay-proxy.ts'
import { freePort } from '../kit/free-port.ts'
import { needs } from '../kit/programs.ts'
import { until } from '../kit/until.ts'
import { loadRelease } from './ai-kit.ts'

needs('git', 'tar').describe('a near worker of 0.4.0 [slow]', () => {
  it('gets an even share of at-most-once messages, because it cannot report its queue', async () => {
    const released = await loadRelease()
    await using stack = new AsyncDisposableStack()
    const counts = [0, 0, 0]
    const bootstrap: string[] = []
    for (const [i, delay] of [0, 80, 80].entries()) {
      const port = await freePort()
      const announce = [`127.0.0.1:${stack.use(await delayProxy(port, delay)).port}`]
      const options = { listen: [`127.0.0.1:${port}`], announce, relay: { server: false }, logger: false } as const
      const worker = await stack.use(await released.createNode(options)).agent('worker')
      worker.receive('work', () => void counts[i]!++)
      bootstrap.push(...announce)
    }
    const hub = stack.use(await createNode({ listen: [], bootstrap, logger: false }))
    const front = await hub.agent('front')
    await until('the distances', () => {
      const { distance, runnersUp } = hub.explain({ data: 0 }, 'worker')
      return distance! < 80 && runnersUp.filter((other) => other.distance! >= 150).length === 2
    })
    for (let sent = 30; sent <= 300; sent += 30) {
      for (let i = 0; i < 30; i++) await front.send('worker', 0, { type: 'work', delivery: 'at-most-once' })
      await until('the messages', () => counts[0]! + counts[1]! + counts[2]! === sent)
    }
    assert.ok(
      counts.every((count) => count > 55 && count < 145),
      `${counts}`
    )
  })
})
