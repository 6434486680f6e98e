/** The small presentational components that all views share. */

import type { ComponentChildren } from 'preact'
import type { Failure } from '../../api.ts'
import type { Polled } from '../hooks.ts'
import { count } from '../model/format.ts'
import type { Tone } from '../model/mesh.ts'
import { updateQuery } from '../route.ts'

interface Parent {
  children?: ComponentChildren
}

interface HeaderProps extends Parent {
  title: ComponentChildren
  subtitle?: ComponentChildren
  back?: { href: string; label: string }
}

export function Header({ title, subtitle, back, children }: HeaderProps) {
  return (
    <header class="page-header">
      <div>
        {back && <a href={back.href}>← {back.label}</a>}
        <h1>{title}</h1>
        {subtitle && <p>{subtitle}</p>}
      </div>
      <div class="actions">{children}</div>
    </header>
  )
}

export function Card({ title, actions, children }: Parent & { title?: string; actions?: ComponentChildren }) {
  return (
    <section class="card" aria-label={title}>
      {title !== undefined && (
        <header>
          <h2>{title}</h2>
          <div class="actions">{actions}</div>
        </header>
      )}
      {children}
    </section>
  )
}

export function Badge({ tone = 'neutral', children }: Parent & { tone?: Tone }) {
  return <span class={`badge ${tone}`}>{children}</span>
}

/** A count that is faint at zero, and highlighted in `tone` above it. */
export function Count({ value, tone }: { value: number | undefined; tone?: Tone | undefined }) {
  return <span class={value ? tone && `highlight ${tone}` : 'muted'}>{count(value)}</span>
}

export function Stats({ children }: Parent) {
  return <dl class="stats">{children}</dl>
}

export function Stat({ label, tone, children }: Parent & { label: ComponentChildren; tone?: Tone | false }) {
  return (
    <div>
      <dt>{label}</dt>
      <dd class={tone ? `highlight ${tone}` : undefined}>{children}</dd>
    </div>
  )
}

/** Labelled values. Those that are undefined are left out. */
export function Facts({ facts }: { facts: Record<string, ComponentChildren> }) {
  return (
    <dl class="facts">
      {Object.entries(facts)
        .filter(([, value]) => value !== undefined)
        .map(([label, value]) => (
          <div key={label}>
            <dt>{label}</dt>
            <dd>{value}</dd>
          </div>
        ))}
    </dl>
  )
}

/** A bar that is filled to `share`, from 0 to 1. It repeats a figure beside it, so screen readers skip it. */
export function Meter({ share, tone }: { share: number; tone?: Tone | false }) {
  return (
    <span class="meter" aria-hidden="true">
      <span class={tone || undefined} style={{ width: `${100 * Math.min(1, share || 0)}%` }} />
    </span>
  )
}

export function Empty({ title, children }: Parent & { title: string }) {
  return (
    <div class="empty">
      <strong>{title}</strong>
      {children && <p>{children}</p>}
    </div>
  )
}

export function Loading({ children = 'Loading…' }: Parent) {
  return (
    <div class="empty loading" role="status">
      {children}
    </div>
  )
}

export function Notice({ tone, title, children }: Parent & { tone: Tone; title?: string }) {
  return (
    <div class={`notice ${tone}`} role={tone === 'bad' ? 'alert' : 'status'}>
      {title && <strong>{title}</strong>} {children}
    </div>
  )
}

export function FailureNotice({ failure }: { failure: Failure }) {
  return (
    <Notice tone="bad" title={failure.code}>
      {failure.message}
    </Notice>
  )
}

interface LoadedProps<T> {
  from: Polled<T>
  /** Leaves a failure to the caller. */
  isQuiet?: boolean
  children(value: T): ComponentChildren
}

/** Shows the loading and failure states of a call, and passes its last result to `children`. */
export function Loaded<T>({ from, isQuiet = false, children }: LoadedProps<T>) {
  return (
    <>
      {from.failure && !isQuiet && <FailureNotice failure={from.failure} />}
      {from.value !== undefined ? children(from.value) : !from.failure && <Loading />}
    </>
  )
}

/** A search field that is bound to a parameter of the URL. A change returns to the first page. */
export function Filter(props: { label: string; value: string | undefined; name?: string; example?: string }) {
  const { label, value = '', name = 'filter', example = label } = props
  return (
    <input
      type="search"
      aria-label={label}
      placeholder={example}
      value={value}
      onInput={({ currentTarget }) => updateQuery({ [name]: currentTarget.value, after: undefined })}
    />
  )
}
