/** Runs an action, and reports its progress in a toast. */

import type { ComponentChildren } from 'preact'
import { useEffect, useRef, useState } from 'preact/hooks'
import { failureOf } from '../client.ts'
import { plural } from '../model/format.ts'
import type { Tone } from '../model/mesh.ts'
import { Notice } from './basics.tsx'

/** What became of one item. `text` follows a count, as in "2 messages delivered". */
interface Result {
  text: string
  isDone: boolean
}

interface Outcome {
  tone: Tone
  text: ComponentChildren
}

/** `report` shows the progress, which also precedes the message of a failure. `signal` aborts on "Stop". */
type Task = (report: (text: string) => void, signal: AbortSignal) => Promise<Outcome>

export interface Batch {
  outcome: Outcome | undefined
  isBusy: boolean
  /** Works through the items one at a time. It stops at the first failure, and when dismissed. */
  run<T>(noun: string, action: string, items: readonly T[], apply: (item: T) => Promise<Result>): Promise<void>
  /** Unlike `run`, the task continues if the user opens another view. */
  attempt(action: string, task: Task): Promise<void>
  dismiss(): void
}

export function useBatch(onDone: () => void): Batch {
  const [outcome, setOutcome] = useState<Batch['outcome']>()
  const [isBusy, setBusy] = useState(false)
  const stop = useRef(new AbortController())
  const isMounted = useRef(true)
  useEffect(() => () => void (isMounted.current = false), [])
  const dismiss = () => {
    stop.current.abort()
    setOutcome(undefined)
  }
  const attempt: Batch['attempt'] = async (action, task) => {
    const { signal } = (stop.current = new AbortController())
    let progress = ''
    const report = (text: string) => setOutcome({ tone: 'neutral', text: `Working… ${(progress = text)}` })
    setBusy(true)
    report('')
    try {
      setOutcome(await task(report, signal))
    } catch (error) {
      const { code, message } = failureOf(error)
      if (signal.aborted) setOutcome({ tone: 'neutral', text: `${progress} Stopped. More may have been changed.` })
      else setOutcome({ tone: 'bad', text: `${progress} A ${action} failed with ${code}: ${message}` })
    }
    setBusy(false)
    onDone()
  }
  const run: Batch['run'] = (noun, action, items, apply) =>
    attempt(action, async (report, signal) => {
      const results: Result[] = []
      for (const item of items) {
        if (signal.aborted || !isMounted.current) break
        results.push(await apply(item))
        report(summaryOf(noun, results))
      }
      return { tone: results.every(({ isDone }) => isDone) ? 'good' : 'neutral', text: summaryOf(noun, results) }
    })
  return { outcome, isBusy, run, attempt, dismiss }
}

export function BatchToast({ batch: { outcome, isBusy, dismiss } }: { batch: Batch }) {
  if (outcome === undefined) return null
  return (
    <div class="toast">
      <Notice tone={outcome.tone}>
        {outcome.text}{' '}
        <button type="button" onClick={dismiss}>
          {isBusy ? 'Stop' : 'Dismiss'}
        </button>
      </Notice>
    </div>
  )
}

function summaryOf(noun: string, results: readonly Result[]): string {
  return [...Map.groupBy(results, ({ text }) => text)]
    .map(([text, { length }]) => `${plural(length, noun)} ${text}.`)
    .join(' ')
}
