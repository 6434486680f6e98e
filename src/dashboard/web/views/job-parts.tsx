/** The parts that the list of jobs and a job's page share. */

import type { ComponentChildren } from 'preact'
import { useLayoutEffect, useRef } from 'preact/hooks'
import type { Failure, JobSummary, Preview } from '../../api.ts'
import { Badge, Empty, FailureNotice, Loaded, Notice } from '../components/basics.tsx'
import { useCall } from '../hooks.ts'
import { previewText, sentence } from '../model/format.ts'
import { JOB_STATES, relative, UNDO_STATES } from '../model/jobs.ts'
import type { Mesh } from '../model/mesh.ts'
import { href } from '../route.ts'

export const JOB_POLL_MS = 2_000
/** For the calls that ask every node, or that may read many jobs. */
export const SLOW_POLL_MS = 5_000

export function StateBadge(job: Pick<JobSummary, 'state' | 'paused' | 'poolFailing' | 'limitedBy' | 'undo'>) {
  const { label, tone } = JOB_STATES[job.state]
  const undo = job.undo && UNDO_STATES[job.undo.state]
  const obstacle = job.paused ? 'paused' : job.poolFailing ? 'pool failing' : job.limitedBy && 'limited'
  const text = [label, undo?.label, obstacle].filter(Boolean).join(', ')
  return <Badge tone={obstacle ? 'warn' : undo && undo.tone !== 'neutral' ? undo.tone : tone}>{text}</Badge>
}

export function JobLink({ agent, id, label = id }: { agent: string; id: string; label?: string }) {
  return (
    <a href={href('jobs', { agent, job: id })} title={id}>
      {label}
    </a>
  )
}

export function Time({ mesh, at }: { mesh: Mesh; at: number }) {
  return <span title={new Date(at).toLocaleString()}>{relative(at, mesh.snapshot.at)}</span>
}

/** Explains why replicated jobs cannot be read. */
export function JobsFailure({ failure, isStale }: { failure: Failure; isStale: boolean }) {
  const stale = isStale && 'The page shows the last answer that it got.'
  if (failure.code === 'ERR_NO_CONSENSUS') {
    return (
      <Notice tone={isStale ? 'bad' : 'neutral'} title="No control plane">
        {sentence(failure.message)} {stale}
      </Notice>
    )
  }
  if (failure.code !== 'ERR_NO_QUORUM') return <FailureNotice failure={failure} />
  return (
    <Notice tone="bad" title="No quorum">
      {sentence(failure.message)} <a href={href('groups')}>Raft groups</a> has the state of each voter. {stale}
    </Notice>
  )
}

/** Loads the data of a job or schedule once. */
export function Data({ of }: { of: { agent: string; id: string } | { name: string } }) {
  const from = useCall('id' in of ? 'jobData' : 'scheduleData', of, Number.POSITIVE_INFINITY)
  return <Loaded from={from}>{(data) => (data ? <Value of={data} /> : <Empty title="It no longer exists" />)}</Loaded>
}

type ValueDialogProps = { title: string; onClose(): void; children: ComponentChildren }

/** A modal dialog for a value of which a table shows only the beginning. */
export function ValueDialog({ title, onClose, children }: ValueDialogProps) {
  const dialog = useRef<HTMLDialogElement>(null)
  useLayoutEffect(() => dialog.current!.showModal(), [])
  return (
    <dialog ref={dialog} class="step-dialog" aria-label={title} onClose={onClose}>
      <h2>{title}</h2>
      {children}
      <div class="actions">
        <button type="button" onClick={() => dialog.current!.close()}>
          Close
        </button>
      </div>
    </dialog>
  )
}

export function Value({ of }: { of: Preview }) {
  return (
    <div class="padded">
      <pre>{previewText(of)}</pre>
    </div>
  )
}
