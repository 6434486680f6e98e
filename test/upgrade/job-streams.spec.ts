import assert from 'node:assert/strict'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { pathToFileURL } from 'node:url'
import { RELEASE_0_4, releaseRoot } from '../../scripts/release.ts'
import { type Context, createNode, type Node } from '../../src/index.ts'
import { collect, progressOf, REPLICATED } from '../jobs/kit.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { numbers } from '../kit/numbers.ts'
import { needs } from '../kit/programs.ts'

needs('git', 'tar').describe('jobs that stream during an upgrade [slow]', function () {
  this.timeout(300_000)

  for (const old of ['none', 'voter', 'worker', 'follower'])
    it(`deliver and repeat each token, if the node of 0.4.0 is: ${old}`, async () => {
      const released = await import(String(pathToFileURL(join(await releaseRoot(RELEASE_0_4), 'src/index.ts'))))
      const start = (role: string, options: object): Promise<Node> =>
        (role === old ? released.createNode : createNode)({ listen: ['127.0.0.1:0'], logger: false, ...options })
      await using root = await temporaryFolder()
      await using voter = await start('voter', { controlPlane: { expect: 1 }, dataDir: root.path })
      await using worker = await start('worker', { bootstrap: voter.multiaddrs })
      await using follower = await start('follower', { bootstrap: voter.multiaddrs })
      // The jobs' bursts together exceed the parts that a leader of 0.4.0 takes in one report.
      const tokens = numbers(300).map((i) => `token ${i}`)
      const work = async (_: unknown, ctx: Context) => {
        await ctx.step('ask', async () => {
          for (const [i, token] of tokens.entries()) {
            if (i < 20) await sleep(20)
            ctx.progress(token)
          }
        })
        if (ctx.attempt === 1) ctx.nak(1)
      }
      await worker.agent('worker', { receive: { work: [work, { concurrency: 40 }] } })
      const front = await follower.agent('front')
      const follow = async () => {
        const { id } = await front.send('worker', 0, { ...REPLICATED, timeout: 60_000 })
        return progressOf(await collect(follower.jobs.watch('worker', id, { timeout: 120_000 })))
      }
      for (const seen of await Promise.all(numbers(40).map(follow))) assert.deepEqual(seen, [...tokens, ...tokens])
    })
})
