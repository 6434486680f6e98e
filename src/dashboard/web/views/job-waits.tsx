/** What a job waits for, with a button for each notification, and the state of its undo. */

import { useRef, useState } from 'preact/hooks'
import type { JobUndo, JobWaitingFor, NotifyStatus } from '../../../jobs/types.ts'
import type { JobDetails } from '../../api.ts'
import { call } from '../client.ts'
import { Card, Facts, Notice } from '../components/basics.tsx'
import { UNDO_STATES } from '../model/jobs.ts'
import type { JobActions } from './job-actions.tsx'

const NOTIFIED: Record<NotifyStatus, string> = {
  stored: 'was sent.',
  duplicate: 'had already been sent.',
  finished: 'was not sent, because the job has finished or is being undone.'
}

interface WaitsProps {
  job: JobDetails
  waitingFor: JobWaitingFor
  /** The deadline as text. */
  until: string | undefined
  actions: JobActions
}

export function Waits({ job: { agent, id }, waitingFor, until, actions: { batch } }: WaitsProps) {
  const { notifications, sleeps } = waitingFor
  const [data, setData] = useState('')
  // A call that has failed may still have stored its notification, so a repeat with the same content keeps the ID.
  const unconfirmed = useRef(new Map<string, string>()).current
  const notify = (name: string) =>
    batch.attempt('notification', async () => {
      const content = JSON.stringify([name, data])
      const notificationId = unconfirmed.get(content) ?? crypto.randomUUID()
      unconfirmed.set(content, notificationId)
      const status = await call('notifyJob', { agent, id, name, data, notificationId })
      unconfirmed.delete(content)
      return { tone: status === 'stored' ? 'good' : 'neutral', text: `The notification ${name} ${NOTIFIED[status]}` }
    })
  // The call may have ended before the second click of a double click, whose `detail` is 2.
  const buttons = notifications.map((name) => (
    <button key={name} type="button" disabled={batch.isBusy} onClick={({ detail }) => detail < 2 && notify(name)}>
      Send {name}
    </button>
  ))
  return (
    <Card title="Waiting for">
      <div class="padded">
        <Facts
          facts={{
            Notifications: notifications.join(', ') || undefined,
            Sleeps: sleeps.join(', ') || undefined,
            Until: until ?? 'no deadline'
          }}
        />
      </div>
      {notifications.length > 0 && (
        <div class="request">
          <label class="wide">
            Data as JSON (optional)
            <textarea
              rows={2}
              spellcheck={false}
              value={data}
              onInput={({ currentTarget }) => setData(currentTarget.value)}
            />
          </label>
          <div class="actions wide notifications">{buttons}</div>
        </div>
      )}
    </Card>
  )
}

export function UndoNotice({ state, outcome, failures }: JobUndo) {
  const summary = {
    running: `The job's steps are being undone. It then ends as ${outcome}.`,
    succeeded: "The job's steps were undone. A retry runs them again.",
    failed: 'Not every step was undone.'
  }
  return (
    <Notice tone={failures.length > 0 ? 'bad' : UNDO_STATES[state].tone} title="Undo">
      {summary[state]}
      {failures.map(({ step, error }) => (
        <div key={step}>
          {step === undefined ? 'The remaining steps' : <code>{step}</code>}: {error.code}: {error.message}
        </div>
      ))}
    </Notice>
  )
}
