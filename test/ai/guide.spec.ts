/** Runs the handlers that docs/ai.md prints. test/docs/programs.spec.ts runs its complete program. */

import assert from 'node:assert/strict'
import { isStepCount, tool } from 'ai'
import { z } from 'zod'
import { durable, stepOf } from '../../src/ai/index.ts'
import type { Receiver } from '../../src/index.ts'
import { alwaysReplayed } from '../jobs/replay/kit.ts'
import { fences, readRepositoryFile } from '../kit/markdown.ts'
import { until } from '../kit/until.ts'
import { NEVER, researcher, searchTool, useJobs } from './kit.ts'
import { mockProvider, TOKENS } from './provider.ts'

const HANDLERS = fences(readRepositoryFile('docs/ai.md'))
  .filter(({ language, text }) => language === 'ts' && !text.startsWith('import '))
  .map(({ text }) => ({ text: text.replace(': Receiver =', ' =') }))

function handler(name: string, given: object): Receiver {
  const { text } = HANDLERS.find(({ text }) => text.startsWith(`const ${name} =`))!
  const scope = { durable, stepOf, isStepCount, tool, z, ...given }
  return new Function(...Object.keys(scope), `${text}\nreturn ${name}`)(...Object.values(scope))
}

describe('the handlers of docs/ai.md', () => {
  const { run, node } = useJobs()
  const sencha = () => ({ thinking: 'Hm.', tokens: ['Sencha.'] })

  it('are all run here', () => {
    assert.deepEqual(
      HANDLERS.map(({ text }) => text.split(' ')[1]),
      ['write', 'reply', 'stoppable', 'steered', 'sell', 'advise', 'summarise']
    )
  })

  it('stream text without the reasoning', async () => {
    await using provider = await mockProvider(sencha)
    const job = await run(handler('write', { model: provider.models.messages }))
    assert.deepEqual(await job.shown(), [await job.result()])
  })

  it('save an answer once', async () => {
    await using provider = await mockProvider(sencha)
    const saved: unknown[] = []
    const save = (_: string, ...values: unknown[]) => saved.push(values)
    const job = await run(await alwaysReplayed(node(), handler('reply', { model: provider.models.chat, save })))
    await until('the wait', async () => (await job.record()).state === 'scheduled')
    await node().jobs.notify(job.agent, job.id, 'rating')
    assert.match(JSON.stringify(await job.result()), /Sencha/)
    assert.deepEqual(saved, [['Sencha.', TOKENS]])
  })

  it('stop an answer', async () => {
    await using provider = await mockProvider(() => ({ tokens: ['Try ', 'sencha.'], pause: () => NEVER }))
    const job = await run(handler('stoppable', { model: provider.models.chat }))
    await until('the first token', async () => (await job.record()).progress !== undefined)
    await node().jobs.notify(job.agent, job.id, 'stop')
    assert.equal(await job.result(), 'Try ')
    await until('the abort', () => provider.requests[0]!.isAborted)
  })

  it('steer a loop, and give a message to the same round in a retry', async () => {
    const plan = researcher(['a'], ['b'])
    await using provider = await mockProvider((request) => (request.number === 3 ? { status: 503 } : plan(request)))
    const tools = searchTool(async (query) => {
      if (query === 'a') await node().jobs.notify(job.agent, job.id, 'steer', 'Only green tea.')
      return `page ${query}`
    })
    const job = await run(handler('steered', { model: provider.models.chat, tools }))
    await job.result()
    assert.match(provider.requests[1]!.body, /page a.*Only green tea/)
    assert.equal(provider.requests[3]!.body, provider.requests[2]!.body)
  })

  it('make only the approved one of two parallel charges', async () => {
    await using provider = await mockProvider(({ number }) =>
      number === 1
        ? {
            calls: [
              ['charge', { cents: 90_000 }],
              ['charge', { cents: 450 }]
            ]
          }
        : { tokens: ['Paid.'] }
    )
    const payments: string[] = []
    const pay = (cents: number, key: string) => payments.push(`${cents} ${key}`)
    const job = await run(handler('sell', { model: provider.models.responses, pay }))
    const questions = async () => (await job.record()).waitingFor?.notifications ?? []
    await until('both questions', async () => (await questions()).length === 2)
    for (const name of (await questions()).toSorted())
      await node().jobs.notify(job.agent, job.id, name, { isApproved: name.startsWith('charge 450 ') })
    assert.equal(await job.result(), 'Paid.')
    assert.match(payments.join(), /^450 [\w-]{36}$/)
  })

  it('name a conversation', async () => {
    await using provider = await mockProvider(sencha)
    const job = await run(handler('advise', { model: provider.models.chat }))
    assert.equal(await job.result(), 'Sencha.')
    assert.deepEqual(
      (await job.record()).steps!.map(({ name }) => name.replace(/ \w{20}/, '')),
      ['today', 'generateText advice/round 1', 'generateText advice']
    )
  })

  it('report dollars', async () => {
    await using provider = await mockProvider(sencha)
    const job = await run(handler('summarise', { model: provider.models.chat }))
    await job.result()
    assert.deepEqual((await job.record()).usage, { dollars: 60 / 1e6, tokens: TOKENS })
  })
})
