import { useEffect, useRef, useState } from 'preact/hooks'
import type { DeadLetterReport } from '../../../../protocols/monitoring/messages.ts'
import { call, failureOf } from '../client.ts'
import { count, plural } from '../model/format.ts'
import type { Tone } from '../model/mesh.ts'

export type Action = 'replay' | 'drop'

interface Outcome {
  tone: Tone
  text: string
}

/** Replays or drops dead letters one at a time, oldest first. It stops at the first failure, and when dismissed. */
export function useLetterActions(onDone: () => void) {
  const [outcome, setOutcome] = useState<Outcome>()
  const [isBusy, setBusy] = useState(false)
  const isStopped = useRef(false)
  const dismiss = () => {
    isStopped.current = true
    setOutcome(undefined)
  }
  useEffect(() => dismiss, [])
  const perform = async (action: Action, letters: readonly DeadLetterReport[]) => {
    const done = { delivered: 0, pending: 0, dropped: 0 }
    isStopped.current = false
    setBusy(true)
    try {
      for (const [index, { peer, id }] of letters.toReversed().entries()) {
        if (isStopped.current) break
        setOutcome({ tone: 'neutral', text: `Working on ${count(index + 1)} of ${count(letters.length)}…` })
        done[(await call(action, { peer, id })) ?? 'dropped']++
      }
      setOutcome({ tone: done.pending > 0 ? 'neutral' : 'good', text: summaryOf(done) })
    } catch (error) {
      const { code, message } = failureOf(error)
      setOutcome({ tone: 'bad', text: `${summaryOf(done)} A ${action} failed with ${code}: ${message}` })
    }
    setBusy(false)
    onDone()
  }
  return { outcome, isBusy, perform, dismiss }
}

function summaryOf({ delivered, pending, dropped }: Record<'delivered' | 'pending' | 'dropped', number>): string {
  return Object.entries({ delivered, 'sent again and still pending': pending, dropped })
    .filter(([, messages]) => messages > 0)
    .map(([state, messages]) => `${plural(messages, 'message')} ${state}.`)
    .join(' ')
}
