import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'
import { hostProcess } from '../kit/host-process.ts'
import { until } from '../kit/until.ts'
import { NEVER, researcher, useJobs } from './kit.ts'
import { planner, type serve } from './planner.ts'
import { mockProvider, type Reply, TOKENS } from './provider.ts'

const RESULT = { verdict: 'allowed', plan: 'the plan', text: 'Found: page a, page b' }

/** `onCall` is awaited within each paid call, and for a stream after its first token. */
function plannerProvider(onCall: (name: string) => unknown) {
  const research = researcher(['a'], ['b'])
  return mockProvider(async (request): Promise<Reply> => {
    const { body } = request
    const { search, stream } = JSON.parse(body)
    const pages = body.match(/page \w/g)?.length ?? 0
    if (stream) return { tokens: ['Wait', '. '], ...research(request), pause: () => onCall(`round ${pages}`) }
    const isPlan = body.includes('Plan.')
    await onCall(search ? `search ${search}` : isPlan ? 'plan' : 'moderate')
    return { tokens: [isPlan ? 'the plan' : 'allowed'] }
  })
}

describe('an interrupted job that uses the AI SDK', () => {
  const { submit, node } = useJobs()

  it('repeats no call through deployments, and an added call gets its own answer [fast]', async () => {
    const interrupted = ['round 0', 'search b']
    const calls: string[] = []
    let held = Promise.withResolvers<void>()
    await using provider = await plannerProvider(
      (name) => calls.push(name) && interrupted.includes(name) && held.promise
    )
    const job = await submit({ maxRetries: 0 })
    for (const [i, name] of interrupted.entries()) {
      await using worker = await job.deploy(planner(provider.url, i + 1))
      await until(name, () => calls.includes(name))
      const stopped = worker.stop()
      // The drain must outlast a call that is still running.
      await sleep(100)
      held.resolve()
      held = Promise.withResolvers()
      await stopped
    }
    await using _ = await job.deploy(planner(provider.url, 2))
    assert.deepEqual(await job.result(), RESULT)
    assert.deepEqual(calls, ['plan', 'round 0', 'moderate', 'search a', 'round 1', 'search b', 'round 2'])
    assert.equal((await job.shown()).join(''), `Wait. Wait. ${RESULT.text}`)
    const { attempts, usage, unreachedSteps } = await job.record()
    assert.deepEqual([attempts, usage, unreachedSteps], [3, { tokens: 5 * TOKENS }, undefined])
  })

  it('repeats only the stream or the tool that was in flight at a crash [slow]', async () => {
    const crashes = ['round 1', 'search b']
    const calls: string[] = []
    await using provider = await plannerProvider((name) => {
      const hangs = crashes.includes(name) && !calls.includes(name)
      calls.push(name)
      return hangs && NEVER
    })
    const job = await submit()
    const bootstrap = node().multiaddrs.map(String)
    for (const name of crashes) {
      await using host = await hostProcess<{ serve: typeof serve }>(new URL('./planner.ts', import.meta.url), {
        bootstrap
      })
      await host.call('serve', job.agent, provider.url)
      await until(name, () => calls.includes(name))
      if (name === 'round 1') await until('its first token', async () => (await job.record()).progress === 'Wait')
      await host.kill()
    }
    await using _ = await job.deploy(planner(provider.url, 2))
    assert.deepEqual(await job.result(), RESULT)
    const expected = [
      'moderate',
      'plan',
      'round 0',
      'search a',
      'round 1',
      'round 1',
      'search b',
      'search b',
      'round 2'
    ]
    assert.deepEqual(calls, expected)
    assert.equal(provider.requests[7]!.body, provider.requests[6]!.body, 'The tool got another idempotency key.')
    assert.equal((await job.shown()).join(''), `Wait. Wait. ${RESULT.text}`)
  })
})
