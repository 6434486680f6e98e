import assert from 'node:assert/strict'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { RELEASE_0_3, releaseRoot } from '../../scripts/release.ts'
import * as current from '../../src/index.ts'
import { needs } from '../kit/programs.ts'
import { until } from '../kit/until.ts'

describe('a full mailbox [slow]', () => {
  for (const older of ['sender', 'receiver']) {
    needs('git', 'tar').it(`pauses and resumes a flow whose ${older} has no sender pauses`, async () => {
      const url = pathToFileURL(join(releaseRoot(RELEASE_0_3), 'src/index.ts')).href
      const release: typeof current = await import(url)
      await using there = await (older === 'receiver' ? release : current).createNode()
      await using here = await (older === 'sender' ? release : current).createNode({ bootstrap: there.multiaddrs })
      const gate = Promise.withResolvers<void>()
      const heard: unknown[] = []
      const worker = await there.agent('worker')
      worker.receive(({ data }) => gate.promise.then(() => void heard.push(data)), { maxQueue: { messages: 8 } })
      const agent = await here.agent('sender')
      let sent = 0
      const send = (timeout: number): Promise<unknown> =>
        agent.send('worker', sent, { type: 'work', delivery: 'at-most-once', timeout }).then(
          () => sent++,
          (error) => error.code
        )
      await until('the pause', async () => (await send(100)) === 'ERR_BACKPRESSURE')
      gate.resolve()
      assert.equal(typeof (await send(60_000)), 'number')
      await until('all messages', () => heard.length === sent)
      assert.deepEqual(heard, [...heard.keys()])
    })
  }
})
