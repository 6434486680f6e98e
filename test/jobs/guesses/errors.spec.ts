import assert from 'node:assert/strict'
import Anthropic from '@anthropic-ai/sdk'
import OpenAI from 'openai'
import { z } from 'zod'
import { numbers } from '../../kit/numbers.ts'
import { httpError } from '../retries/kit.ts'
import { ALL, type GuessMesh, guessMesh, inEach, KEPT, REPLAYED } from './kit.ts'

const rateLimit = (client: typeof OpenAI | typeof Anthropic = OpenAI) =>
  new client.RateLimitError(429, {}, 'busy', new Headers())

/** Only the first call of the large model fails. `recover` handles that error. */
const editor =
  (kit: GuessMesh, recover) =>
  async (ctx, { step }) => {
    const large = () => kit.pay('large').then((text) => (kit.calls.length === 1 ? Promise.reject(rateLimit()) : text))
    const draft = await ctx.step('large', large).catch((error) => recover(error, step, ctx))
    await ctx.waitFor('go')
    return step(`publish ${draft}`, { name: 'publish' })
  }

const isLimit = (error: unknown) => error instanceof OpenAI.RateLimitError

describe('instanceof on a replayed error whose class is not listed', () => {
  const otherwise = {
    rethrows: (error) => Promise.reject(error),
    'wraps the error': (cause) => Promise.reject(new Error('no draft', { cause })),
    'throws another error': () => Promise.reject(new Error('no draft')),
    'calls another step': (_, step) => step('apology'),
    'goes on with another value': () => 'nothing',
    postpones: (_, __, ctx) => ctx.postpone(1_000)
  }
  for (const [name, other] of Object.entries(otherwise)) {
    inEach(REPLAYED, `fails a handler that then ${name}, until a fix and retry()`, async (kit) => {
      const handler = editor(kit, (error, step, ctx) => (isLimit(error) ? step('small') : other(error, step, ctx)))
      await kit.start(handler)
      await kit.mesh.advance(3_000)
      await kit.jobs.pause('worker')
      await kit.pass(0)
      await kit.notify('go')
      await kit.jobs.resume('worker')
      await assert.rejects(kit.result(), { code: 'ERR_REPLAY_DIVERGED', message: /large".*RateLimitError.*"errors"/ })
      assert.deepEqual(kit.calls, ['large', 'small'])
      await kit.deploy(handler, { errors: [OpenAI.RateLimitError] })
      await kit.jobs.retry('worker', 'job')
      assert.deepEqual([await kit.result(), kit.calls], ['publish small', ['large', 'small', 'publish small']])
    })
  }

  inEach(REPLAYED, 'undoes nothing, so that retry() pays for nothing again', async (kit) => {
    const handler = async (ctx) => {
      const book = (item) => ctx.step(item, () => kit.pay(item), { undo: () => kit.pay(`release ${item}`) })
      await book('flight')
      await ctx
        .step('hotel', () => Promise.reject(rateLimit()))
        .catch((error) => (isLimit(error) ? book('hostel') : Promise.reject(error)))
      await ctx.sleep('nap', 60_000)
    }
    await kit.start(handler)
    await kit.pass(3_000)
    await assert.rejects(kit.result(), { code: 'ERR_REPLAY_DIVERGED', message: /"errors"/ })
    assert.match(kit.eventsOf('job-undo-failed')[0].message, /No step was undone/)
    await kit.deploy(handler, { errors: [OpenAI.RateLimitError] })
    await kit.jobs.retry('worker', 'job')
    await kit.result()
    assert.deepEqual(kit.calls, ['flight', 'hostel'])
  })

  inEach(REPLAYED, 'is reported if both branches make the same calls', async (kit) => {
    await kit.start(editor(kit, (error) => (isLimit(error) ? 'template' : 'nothing')))
    await kit.pass(3_000)
    await kit.notify('go')
    await kit.result()
    assert.partialDeepStrictEqual(kit.eventsOf('job-error-class-lost'), [{ id: 'job', className: 'RateLimitError' }])
  })

  inEach(ALL, 'does not disturb a handler that tests for Error and a field', async (kit) => {
    await kit.start(
      editor(
        kit,
        (error, step) => error instanceof Error && error.status === 429 && kit.io(3_000).then(() => step('small'))
      )
    )
    await kit.pass(6_000)
    await kit.notify('go')
    assert.equal(await kit.result(), 'publish small')
  })

  const tests = {
    'a field': [(error) => error.status === 429, {}],
    'the class, which the new code lists': [isLimit, { errors: [OpenAI.RateLimitError] }]
  } as const
  for (const [name, [isBusy, options]] of Object.entries(tests)) {
    it(`does not disturb a deployment that adds a step behind a test of ${name}`, async () => {
      await using kit = await guessMesh()
      await kit.start(editor(kit, (error, step) => isBusy(error) && step('small')))
      await kit.parked()
      await kit.deploy(
        editor(kit, (error, step) => isBusy(error) && step('audit').then(() => step('small'))),
        options
      )
      await kit.notify('go')
      assert.equal(await kit.result(), 'publish small')
    })
  }
})

describe('other tests of the class of a replayed error', () => {
  class Refusal {
    reason = 'busy'
  }
  class ApiError extends Error {
    isBusy() {
      return true
    }
    override toString() {
      return 'busy'
    }
  }
  const tests = {
    'constructor ===': [rateLimit(), (error) => error.constructor === OpenAI.RateLimitError],
    'toString()': [new ApiError(), (error) => String(error) === 'busy'],
    'a method': [new ApiError(), (error) => error.isBusy?.()],
    'instanceof a class that is no Error': [new Refusal(), (error) => error instanceof Refusal && error.reason]
  } as const
  for (const [name, [thrown, test]] of Object.entries(tests)) {
    it(`fail a replay behind ${name}, until the class is listed`, async () => {
      await using kit = await guessMesh({ replays: true })
      const handler = async (ctx, { step }) => {
        const draft = await ctx
          .step('ask', () => Promise.reject(thrown))
          .catch((error) => step(test(error) ? 'small' : 'apology'))
        await ctx.sleep('nap', 3_000)
        return draft
      }
      await kit.start(handler)
      await assert.rejects(kit.result(), { code: 'ERR_REPLAY_DIVERGED', message: new RegExp(thrown.constructor.name) })
      await kit.deploy(handler, { errors: [thrown.constructor] })
      await kit.jobs.retry('worker', 'job')
      assert.deepEqual([await kit.result(), kit.calls], ['small', ['small']])
    })
  }

  it('raise no event for constructor.name', async () => {
    await using kit = await guessMesh({ replays: true })
    await kit.start(editor(kit, (error) => error.constructor.name))
    await kit.parked()
    await kit.notify('go')
    assert.deepEqual([await kit.result(), kit.eventsOf('job-error-class-lost')], ['publish RateLimitError', []])
  })
})

describe('a field that a stored error lacks', () => {
  class Incoming {
    statusCode = 429
    headers = {}
    body = 'busy'
  }
  const errors = {
    body: [
      () => Promise.reject(Object.assign(new Error('refused'), { response: new Incoming() })),
      ({ response }) => response.body
    ],
    _zod: [() => z.string().parse(1), (error) => error instanceof z.ZodError],
    request: [() => Promise.reject(Object.assign(new Error('no answer'), { request: {} })), ({ request }) => request]
  } as const
  for (const [field, [fail, test]] of Object.entries(errors)) {
    it(`fails a replay that takes another path without "${field}"`, async () => {
      await using kit = await guessMesh({ replays: true })
      await kit.start(async (ctx, { step }) => {
        await ctx.step('ask', fail).catch((error) => step(test(error) ? 'small' : 'apology'))
        await ctx.sleep('nap', 3_000)
      })
      await assert.rejects(kit.result(), { code: 'ERR_REPLAY_DIVERGED', message: new RegExp(`its field "${field}"`) })
      assert.deepEqual(kit.calls, ['small'])
    })
  }
})

describe('the handler option errors', () => {
  /** Returns what `examine` finds in the error as it was thrown, and as it is replayed. */
  async function examined(errors, error, examine) {
    await using kit = await guessMesh({ replays: true })
    const found: unknown[] = []
    await kit.start(
      async (ctx) => {
        found.push(await ctx.step('ask', () => Promise.reject(error)).catch(examine))
        await ctx.sleep('nap', 3_000)
      },
      {},
      { errors }
    )
    await kit.result()
    return found
  }
  const twice = (value) => [value, value]

  it('restores a class with its bases and fields, also in a cause', async () => {
    const examine = ({ cause }) => [isLimit(cause), cause instanceof OpenAI.APIError, cause.status]
    assert.deepEqual(
      await examined([OpenAI.RateLimitError], new Error('no', { cause: rateLimit() }), examine),
      twice([true, true, 429])
    )
  })

  it('restores a listed base class', async () => {
    const examine = (error) => [
      error instanceof OpenAI.APIError,
      error instanceof OpenAI.BadRequestError,
      error.constructor.name
    ]
    assert.deepEqual(
      await examined([OpenAI.APIError, OpenAI.BadRequestError], rateLimit(), examine),
      twice([true, false, 'RateLimitError'])
    )
  })

  for (const errors of [[OpenAI.RateLimitError], [OpenAI.RateLimitError, Anthropic.RateLimitError]]) {
    it(`tells two clients' classes of one name apart, with ${errors.length} of them listed`, async () => {
      const examine = (error) => errors.findIndex((one) => error instanceof one)
      assert.deepEqual(await examined(errors, rateLimit(Anthropic), examine), twice(errors.length === 2 ? 1 : -1))
    })
  }

  it('tells two listed classes apart whose bases have equal names too', async () => {
    const errors = numbers(2).map(() => class TimeoutError extends Error {})
    assert.deepEqual(
      await examined(errors, new errors[1]!(), (error) => errors.map((one) => error instanceof one)),
      twice([false, true])
    )
  })

  it('restores methods, and the value of a getter for a private field', async () => {
    class QuotaError extends RangeError {
      readonly #left = 3
      get left() {
        return this.#left
      }
      describe() {
        return `${this.left} left`
      }
    }
    assert.deepEqual(await examined([QuotaError], new QuotaError(), (error) => error.describe()), twice('3 left'))
  })

  it('restores the fields and getters of a class that is no Error, also in a cause', async () => {
    class Refusal {
      status = 429
      headers = {}
      readonly #reason = 'busy'
      get reason() {
        return this.#reason
      }
    }
    const examine = ({ cause }) => [cause instanceof Refusal, cause instanceof Error, cause.reason]
    assert.deepEqual(
      await examined([Refusal], new Error('no', { cause: new Refusal() }), examine),
      twice([true, false, 'busy'])
    )
  })

  it('rejects anything but an array of error classes', async () => {
    await using kit = await guessMesh()
    for (const errors of [Error, null, ['Error'], [undefined], [new Error()], [() => {}]])
      await assert.rejects(
        kit.deploy(() => {}, { errors }),
        { code: 'ERR_CONFIG', message: /errors/ }
      )
  })
})

describe('a handled failure before a wait', () => {
  const setbacks = {
    throws: () => Promise.reject(new Error('no connection')),
    'meets an outage': () => Promise.reject(httpError(503)),
    postpones: (ctx) => ctx.postpone(500)
  }
  for (const [name, setback] of Object.entries(setbacks)) {
    inEach(ALL, `stays final if a later turn ${name} three times`, async (kit) => {
      let left = 3
      kit.failures.a = 1
      await kit.start(
        async (ctx, { step }) => {
          const answers: string[] = []
          for (const turn of numbers(3)) {
            const { data } = await ctx.waitFor('message')
            if (turn === 2 && left-- > 0) return setback(ctx)
            answers.push(await step(data).catch(() => 'sorry'))
            await step(`mail ${answers}`)
          }
          return answers
        },
        { maxRetries: 5 }
      )
      for (const text of ['a', 'b', 'c']) await kit.notify('message', text).then(() => kit.pass(2_000))
      assert.deepEqual(await kit.result(), ['sorry', 'b', 'c'])
      assert.deepEqual(kit.calls, ['a', 'mail sorry', 'b', 'mail sorry,b', 'c', 'mail sorry,b,c'])
    })
  }

  inEach(ALL, 'stays final through retry() of the failed job', async (kit) => {
    kit.failures['publish small'] = 3
    await kit.start(
      editor(kit, (_, step) => step('small')),
      { maxRetries: 2 }
    )
    await kit.pass(2_000)
    await kit.notify('go')
    await assert.rejects(kit.result(), /is down/)
    await kit.jobs.retry('worker', 'job')
    assert.deepEqual([await kit.result(), kit.calls.lastIndexOf('large')], ['publish small', 0])
  })

  inEach(REPLAYED, 'stays final if a replay throws on its way back to the wait', async (kit) => {
    await kit.start(
      editor(kit, (_, step) => ([2, 3].includes(kit.runs()) ? Promise.reject(httpError(503)) : step('small')))
    )
    await kit.pass(2_000)
    await kit.notify('go')
    assert.deepEqual([await kit.result(), kit.calls], ['publish small', ['large', 'small', 'publish small']])
  })

  inEach(ALL, 'runs again if the handler throws its error after the wait', async (kit) => {
    kit.failures.ask = 1
    await kit.start((ctx, { step }) =>
      step('ask').catch((error) => ctx.waitFor('go').then(() => Promise.reject(error)))
    )
    await kit.pass(2_000)
    await kit.notify('go')
    assert.deepEqual([await kit.result(), kit.calls], ['ask', ['ask', 'ask']])
  })
})

describe('a mistake in a handler', () => {
  for (const call of ['step', 'child']) {
    inEach(ALL, `is reported if a ${call} fails and is never awaited`, async (kit) => {
      Object.assign(kit.failures, { audit: 9, late: 9 })
      await kit.start(async (ctx, calls) => {
        void calls[call]('audit')
        const late = calls[call]('late')
        await ctx.sleep('nap', 4_000)
        await late.catch(() => {})
      })
      await kit.pass(2_000)
      await kit.result()
      assert.match(kit.dropped(), /^.*audit".*never awaited.*audit is down.*$/)
    })
  }

  const mistakes = {
    'a step without a function': (ctx) => ctx.step('ask', Promise.resolve()),
    'an unknown option of a step': (ctx) => ctx.step('ask', () => {}, { retry: 1 }),
    'a wrong amount': (ctx) => ctx.step('ask', ({ used }) => used({ tokens: 'many' }), { retries: 2 }),
    'a child without an agent': (ctx) => ctx.child('read'),
    'a wrong option of a child': (ctx) => ctx.child('read', 'service', null, { delay: 'soon' }),
    'a function as data': (ctx) => ctx.child('read', 'service', { reply() {} }),
    'text as a duration': (ctx) => ctx.sleep('nap', '3d'),
    'a signal as options': (ctx) => ctx.sleep('nap', 1, ctx.signal),
    'a controller as a signal': (ctx) => ctx.waitFor('go', { signal: new AbortController() }),
    'an empty race': (ctx) => ctx.race([]),
    'a race of functions': (ctx) => ctx.race([() => ctx.waitFor('go')]),
    'a postponement without a time': (ctx) => ctx.postpone(),
    'a negative delay': (ctx) => ctx.nak(-1),
    'a change without a key': (ctx) => ctx.commit([{ type: 'put' }]),
    'a number as a key': (ctx) => ctx.state.get(1)
  }
  inEach(KEPT, 'fails the job without a retry if it is a wrong argument', async (kit) => {
    const outcomes = {}
    for (const [id, mistake] of Object.entries(mistakes)) {
      await kit.deploy(mistake)
      await kit.submit(id, { retryDelay: 10, maxRetries: 1 })
      await kit.jobs.result('worker', id).catch(() => {})
      const { state, attempts } = (await kit.jobs.get('worker', id))!
      if (state !== 'failed' || attempts !== 1) outcomes[id] = { state, attempts }
    }
    assert.deepEqual(outcomes, {})
  })

  it("is not assumed for a step's own error with the code ERR_CONFIG", async () => {
    await using kit = await guessMesh()
    await kit.start((ctx) =>
      ctx.step('ask', () =>
        ctx.attempt > 1 ? 'answer' : Promise.reject(Object.assign(new Error('no key'), { code: 'ERR_CONFIG' }))
      )
    )
    assert.equal(await kit.result(), 'answer')
  })
})

describe('a replayed error that lacks a part of a field', () => {
  class Issue {
    path = 'email'
  }
  const losses = {
    'an instance in a list': [{ issues: [new Issue()] }, (error) => error.issues[0]?.path],
    'a nested field that may hold credentials': [{ body: { config: 'bad port' } }, (error) => error.body.config],
    'the end of a long list': [
      { ids: numbers(5_000).map((n) => `customer-${n}`) },
      (error) => error.ids.length === 5_000
    ],
    'the end of a long text': [{ stdout: `${'x'.repeat(40_000)} failed` }, (error) => error.stdout.endsWith('failed')]
  } as const
  async function replay(kit: GuessMesh, fields, recover) {
    await kit.start(async (ctx, { step }) => {
      const save = () => Promise.reject(Object.assign(new Error('Rejected.'), { code: 'INVALID' }, fields))
      await step(await ctx.step('save', save).catch(recover))
      await ctx.waitFor('go')
    })
    await kit.pass(3_000)
    await kit.notify('go')
  }
  for (const [name, [fields, isKnown]] of Object.entries(losses)) {
    it(`fails a job that branches on ${name}, and pays for nothing`, async () => {
      await using kit = await guessMesh({ deploys: true })
      await replay(kit, fields, (error) => (isKnown(error) ? 'repair' : 'apology'))
      await assert.rejects(kit.result(), { code: 'ERR_REPLAY_DIVERGED', message: /lacks all or part of its field/ })
      assert.deepEqual(kit.calls, ['repair'])
    })

    it(`raises no event for a job that does not read ${name} [slow]`, async () => {
      await using kit = await guessMesh({ deploys: true })
      await replay(kit, fields, ({ code, message }) => `${code} ${message}`)
      await kit.result()
      assert.deepEqual(kit.eventsOf('job-error-class-lost'), [])
    })
  }
})
