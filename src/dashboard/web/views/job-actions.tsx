/** The actions on jobs and queues, with their confirmations. */

import type { ComponentChildren } from 'preact'
import { useState } from 'preact/hooks'
import type { BulkChange, JobQuery, JobSummary, Queue } from '../../api.ts'
import { call, stream } from '../client.ts'
import { BatchToast, useBatch } from '../components/batch.tsx'
import { Confirmation, type ConfirmationProps } from '../components/confirmation.tsx'
import { useCall } from '../hooks.ts'
import { plural, shorten } from '../model/format.ts'
import { actionOn, filterText, type JobAction, queueName } from '../model/jobs.ts'
import type { Mesh } from '../model/mesh.ts'

export const VERBS = { retry: 'Retry', cancel: 'Cancel', purge: 'Purge' }

const DONE = { retry: 'queued again', cancel: 'cancelled', purge: 'purged' }
const SKIPPED = { retry: 'had already been retried or had expired', cancel: 'had already finished or was being undone' }
const EFFECTS = {
  retry: 'queued again. Stored steps are kept.',
  cancel:
    'cancelled, with any unfinished children. A running handler is told to stop. Only steps with an undo are undone.',
  purge: 'deleted, with all data and results. The IDs can then be submitted again.'
}

type Question = Omit<ConfirmationProps, 'onClose'>

/** The props of each card of the Jobs view. */
export interface JobsCardProps {
  mesh: Mesh
  filter: JobQuery
  actions: JobActions
  /** The view already shows why the control plane does not answer. */
  isOffline: boolean
}

/**
 * A pause, a resume and the retry of a single job need no confirmation. Render `overlay` once. `revision` changes after
 * each action.
 */
export function useJobActions() {
  const [revision, setRevision] = useState(0)
  const batch = useBatch(() => setRevision((last) => last + 1))
  const [dialog, setDialog] = useState<ComponentChildren>()
  const closing = (confirmed: () => unknown) => (isConfirmed: boolean) => {
    setDialog(undefined)
    if (isConfirmed) confirmed()
  }
  const ask = (question: Question, confirmed: () => unknown) =>
    setDialog(<Confirmation {...question} decline="Back" onClose={closing(confirmed)} />)
  /** Makes one call. `task` resolves with the message of its success. */
  const once = (action: string, task: () => Promise<ComponentChildren>) =>
    batch.attempt(action, async () => ({ tone: 'good', text: await task() }))
  const perform = (action: JobAction, jobs: readonly JobSummary[], discardSteps = false) =>
    batch.run('job', action, jobs.toReversed(), async ({ agent, id }) => {
      const changed = await call(`${action}Job`, { agent, id, discardSteps })
      if (typeof changed === 'boolean') return { text: (changed ? DONE : SKIPPED)[action], isDone: changed }
      return { text: `had already ${changed}, so only unfinished descendants were cancelled`, isDone: false }
    })
  const cancelDescendants = ({ agent, id }: JobSummary) => {
    const children = `The job ${id} has finished and keeps its outcome. Any unfinished jobs below it will be cancelled.`
    ask({ confirm: 'Cancel unfinished descendants', children, isDangerous: true }, () =>
      batch.attempt('cancel', async () =>
        (await call('cancelJob', { agent, id }))
          ? { tone: 'good', text: 'The unfinished descendants were cancelled.' }
          : { tone: 'neutral', text: 'All descendants had already finished.' }
      )
    )
  }
  const start = (action: JobAction, jobs: readonly JobSummary[]) => {
    if (action === 'retry' && jobs.length === 1) return perform(action, jobs)
    const agents = shorten([...new Set(jobs.map(({ agent }) => agent))].join(', '), 200)
    const subject = jobs.length === 1 ? `The job ${jobs[0]!.id}` : 'The jobs'
    const confirm = `${VERBS[action]} ${plural(jobs.length, 'job')}`
    const children = `${subject} for ${agents} will be ${EFFECTS[action]}`
    return ask({ confirm, children, isDangerous: action === 'cancel' }, () => perform(action, jobs))
  }
  const changeAll = (change: BulkChange) =>
    batch.attempt(change.action, async (report, signal) => {
      let text = ''
      for await (const done of stream('changeJobs', change, signal))
        report((text = `${plural(done, 'job')} ${DONE[change.action]}.`))
      return { tone: 'good', text }
    })
  /** `subject` follows the label for screen readers, which would otherwise read the same button in every row. */
  const button = (label: string, subject: string, onClick: () => unknown) => {
    const name = `${label} ${subject}`.trim()
    return (
      <button type="button" aria-label={name} title={name} disabled={batch.isBusy} onClick={onClick}>
        {label}
      </button>
    )
  }
  const buttonFor = (job: JobSummary) => {
    const action = actionOn(job)
    return action && button(VERBS[action], job.id, () => start(action, [job]))
  }
  const bulkButton = (change: BulkChange, subject: string) =>
    button(`${VERBS[change.action]} all`, subject, () =>
      setDialog(<BulkQuestion change={change} onClose={closing(() => changeAll(change))} />)
    )
  /** Pauses or resumes an agent, or one of its types. */
  const pauseButton = ({ agent, type }: Queue, isPaused = true) =>
    button(isPaused ? 'Pause' : 'Resume', queueName({ agent, type }), () =>
      once(isPaused ? 'pause' : 'resume', async () => {
        await call('setPaused', { agent, type, isPaused })
        return `${queueName({ agent, type })} ${isPaused ? 'is paused. Its running jobs finish.' : 'was resumed.'}`
      })
    )
  const overlay = [<BatchToast key="toast" batch={batch} />, dialog]
  return {
    revision,
    batch,
    once,
    ask,
    perform,
    start,
    cancelDescendants,
    button,
    buttonFor,
    bulkButton,
    pauseButton,
    overlay
  }
}

export type JobActions = ReturnType<typeof useJobActions>

/** The action can be confirmed once its dry run has found jobs. */
function BulkQuestion({ change, onClose }: Pick<ConfirmationProps, 'onClose'> & { change: BulkChange }) {
  const { value, failure } = useCall('countJobs', change, Number.POSITIVE_INFINITY)
  const { action } = change
  const jobs = value === undefined ? 'jobs' : plural(value, 'job')
  const found = value ? `${jobs} will be ${EFFECTS[action]}` : `There is no job to ${action}.`
  const question = { confirm: `${VERBS[action]} ${jobs}`, isDangerous: action !== 'retry', isBlocked: !value }
  return (
    <Confirmation {...question} decline="Back" onClose={onClose}>
      Filter: <strong>{filterText(change)}</strong>. {failure?.message ?? (value === undefined ? 'Counting…' : found)}
    </Confirmation>
  )
}
