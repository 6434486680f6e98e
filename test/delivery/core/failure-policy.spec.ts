import assert from 'node:assert/strict'
import { type ErrorCode, MeshError, RemoteError } from '../../../protocols/errors.ts'
import {
  Charges,
  type Detour,
  detourOf,
  type FailureLimits,
  isConfirmedUnhandled,
  isWorkerFault,
  MAX_FREE_LOSSES,
  type Outcome,
  outcomeOfError,
  outcomeOfLoss,
  type Verdict
} from '../../../src/delivery/core/failure-policy.ts'
import { isSilence } from '../../../src/delivery/failures.ts'

const remote = (code: string, thrown = false): RemoteError =>
  new RemoteError({ name: 'MeshError', code, message: '', retryable: true, thrown })

const PLAIN: FailureLimits = { maxRetries: 3, maxCrashes: 3, durable: false, repeatable: true }
const DURABLE: FailureLimits = { ...PLAIN, durable: true }
const ONCE: FailureLimits = { ...PLAIN, maxRetries: 0, repeatable: false }

/** Judges the same outcome several times. */
function repeat(charges: Charges, times: number, outcome: Outcome, limits: FailureLimits, worker?: string): Verdict[] {
  return Array.from({ length: times }, () => charges.judge(outcome, worker, 0, limits))
}

describe('the outcome of an attempt', () => {
  const codes: [Outcome, ErrorCode[]][] = [
    [
      'not-started',
      ['ERR_RETURNED', 'ERR_NO_RESPONDERS', 'ERR_NO_HANDLER', 'ERR_CIRCUIT_OPEN', 'ERR_PEER_UNREACHABLE']
    ],
    // protocols/point-to-point lets a receiver refuse a number with ERR_LIMIT, but the number at the floor is always
    // accepted.
    ['not-started', ['ERR_LIMIT', 'ERR_BACKPRESSURE', 'ERR_NO_QUORUM', 'ERR_NO_CONSENSUS', 'ERR_VOIDED']],
    ['shed', ['ERR_QUEUE_FULL', 'ERR_OVERLOADED', 'ERR_STORAGE']],
    ['postponed', ['ERR_POSTPONED']],
    ['interrupted', ['ERR_INTERRUPTED', 'ERR_STOPPED']],
    ['unreported', ['ERR_LINK_CLOSED']],
    ['crashed', ['ERR_WORKER_LOST']],
    ['refused', ['ERR_TERMINATED', 'ERR_POISON', 'ERR_VALIDATION', 'ERR_FENCED']],
    ['invalid', ['ERR_MESSAGE_TOO_LARGE', 'ERR_UNREPRESENTABLE', 'ERR_INVALID_MESSAGE', 'ERR_UNSUPPORTED']],
    ['invalid', ['ERR_FORBIDDEN', 'ERR_UNTRUSTED']]
  ]
  for (const [outcome, group] of codes) {
    it(`is ${outcome} for ${group.join(', ')}, unless a handler threw it`, () => {
      for (const code of group) {
        const errors = [remote(code), new MeshError(code, ''), remote(code, true)]
        assert.deepEqual(
          errors.map((error) => outcomeOfError(error)),
          [outcome, outcome, 'failed'],
          code
        )
      }
    })
  }

  it('is a failure for any other error', () => {
    for (const error of [remote('ERR_TIMEOUT'), remote('ENOENT'), new Error('broken')])
      assert.equal(outcomeOfError(error), 'failed')
  })

  it('allows a detour only after the answers that prove that no handler has run', () => {
    const detours: Partial<Record<ErrorCode, Detour>> = {
      ERR_RETURNED: 'offer',
      ERR_NO_RESPONDERS: 'other-instance',
      ERR_NO_HANDLER: 'other-handler',
      ERR_QUEUE_FULL: 'other-node',
      ERR_OVERLOADED: 'other-node',
      ERR_BACKPRESSURE: 'other-node',
      ERR_VALIDATION: 'other-contract'
    }
    for (const code of [...codes.flatMap(([, group]) => group), 'ERR_TIMEOUT'] as const) {
      assert.equal(detourOf(remote(code)), detours[code], code)
      assert.equal(detourOf(remote(code, true)), undefined, code)
    }
  })

  it('is a loss of contact after a local timeout, but not after a handler timeout', () => {
    assert.equal(isSilence(new MeshError('ERR_TIMEOUT', '')), true)
    assert.equal(isSilence(remote('ERR_TIMEOUT')), false)
  })

  it('is a crash only if contact was lost while the handler ran', () => {
    assert.deepEqual((['unsent', 'queued', 'sent', 'unreported', 'running', 'stopped'] as const).map(outcomeOfLoss), [
      'not-started',
      'not-started',
      'disconnected',
      'unreported',
      'crashed',
      'interrupted'
    ])
  })

  it("counts against a worker's health only if its handler failed", () => {
    assert.equal(isWorkerFault(remote('ERR_HANDLER', true)), true)
    assert.equal(isWorkerFault(remote('ERR_TIMEOUT')), true)
    for (const code of ['ERR_QUEUE_FULL', 'ERR_VALIDATION', 'ERR_INPUT_REQUIRED', 'ERR_TTL'])
      assert.equal(isWorkerFault(remote(code)), false, code)
  })

  it('leaves a message in doubt if it may still take effect', () => {
    for (const code of ['ERR_STORAGE', 'ERR_CORRUPT', 'ERR_TIMEOUT', 'ERR_LINK_CLOSED', 'ERR_WORKER_LOST'])
      assert.deepEqual([remote(code), remote(code, true)].map(isConfirmedUnhandled), [false, true], code)
    assert.equal(isConfirmedUnhandled(remote('ERR_INTERRUPTED')), true)
  })
})

describe('Charges', () => {
  // Each cell holds the verdict, the retries and the crashes: for a plain job, a durable one and one that must not repeat.
  const table: Record<Outcome, [plain: string, durable: string, once: string]> = {
    'not-started': ['wait 0 0', 'wait 0 0', 'wait 0 0'],
    postponed: ['wait 0 0', 'wait 0 0', 'wait 0 0'],
    shed: ['retry 1 0', 'wait 0 0', 'exhausted 1 0'],
    unreported: ['retry 1 0', 'wait 0 0', 'exhausted 1 0'],
    interrupted: ['wait 0 0', 'wait 0 0', 'exhausted 0 0'],
    disconnected: ['wait 0 0', 'wait 0 0', 'exhausted 0 0'],
    failed: ['retry 1 0', 'retry 1 0', 'exhausted 1 0'],
    crashed: ['wait 0 1', 'wait 0 1', 'exhausted 0 1'],
    unconfirmed: ['wait 0 0', 'wait 0 0', 'exhausted 0 0'],
    refused: ['fail 0 0', 'fail 0 0', 'fail 0 0'],
    invalid: ['fail 0 0', 'fail 0 0', 'fail 0 0']
  }
  for (const [outcome, expected] of Object.entries(table)) {
    it(`judges a first attempt with the outcome ${outcome}`, () => {
      const actual = [PLAIN, DURABLE, ONCE].map((limits) => {
        const charges = new Charges()
        return `${charges.judge(outcome as Outcome, 'a', 0, limits)} ${charges.retries} ${charges.crashes}`
      })
      assert.deepEqual(actual, expected)
    })
  }

  it('allows maxRetries retries, however many other setbacks came before', () => {
    const charges = new Charges()
    for (const outcome of ['not-started', 'postponed', 'interrupted'] as const) repeat(charges, 100, outcome, PLAIN)
    assert.deepEqual(repeat(charges, 4, 'failed', PLAIN), ['retry', 'retry', 'retry', 'exhausted'])
  })

  it('continues from restored counts', () => {
    assert.equal(new Charges(3, 0).judge('failed', 'a', 0, DURABLE), 'exhausted')
    assert.equal(new Charges(0, 2).judge('crashed', 'a', 0, DURABLE), 'poison')
  })

  it('remembers the last 32 workers that failed the job', () => {
    const charges = new Charges()
    const workers = Array.from({ length: 40 }, (_, i) => `${i}`)
    for (const worker of workers) charges.judge('failed', worker, 0, PLAIN)
    charges.judge('shed', 'busy', 0, PLAIN)
    assert.deepEqual(charges.failedOn, workers.slice(8))
  })

  it('bounds the free losses of contact unless the job is durable', () => {
    const free = Array<Verdict>(MAX_FREE_LOSSES).fill('wait')
    const verdicts = (limits: FailureLimits) => repeat(new Charges(), MAX_FREE_LOSSES + 4, 'disconnected', limits)
    assert.deepEqual(verdicts(PLAIN), [...free, 'retry', 'retry', 'retry', 'exhausted'])
    assert.deepEqual(verdicts(DURABLE), [...free, 'wait', 'wait', 'wait', 'wait'])
  })

  it('suspects a job before its last crash, and then marks it as poison', () => {
    const charges = new Charges()
    const steps = ['a', 'b', 'c'].map(
      (worker) => `${charges.judge('crashed', worker, 0, PLAIN)} ${charges.isSuspect(3)}`
    )
    assert.deepEqual(steps, ['wait false', 'wait true', 'poison true'])
    assert.equal(new Charges().isSuspect(1), false)
  })

  it('counts one crash for each worker, and every crash of an unknown worker', () => {
    assert.deepEqual(repeat(new Charges(), 3, 'crashed', PLAIN, 'a'), ['wait', 'wait', 'wait'])
    assert.deepEqual(repeat(new Charges(), 3, 'crashed', PLAIN), ['wait', 'wait', 'poison'])
  })

  it('takes back the crash of a worker that survived, once', () => {
    const charges = new Charges()
    charges.judge('crashed', 'a', 10, PLAIN)
    charges.judge('crashed', 'b', 20, PLAIN)
    for (let i = 0; i < 2; i++) charges.acquit((worker, lostAt) => worker === 'a' && lostAt === 10)
    assert.equal(charges.crashes, 1)
  })

  it('counts a worker again after the crashes were cleared', () => {
    const charges = new Charges()
    charges.judge('crashed', 'a', 0, PLAIN)
    charges.clearCrashes()
    assert.equal(charges.crashes, 0)
    charges.judge('crashed', 'a', 0, PLAIN)
    assert.equal(charges.crashes, 1)
  })
})
