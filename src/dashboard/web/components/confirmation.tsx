import type { ComponentChildren } from 'preact'
import { useLayoutEffect, useRef } from 'preact/hooks'

export interface ConfirmationProps {
  /** By default, the label of the confirming button as a question. */
  title?: string
  /** The labels of the two buttons. */
  confirm: string
  decline?: string
  isDangerous: boolean
  /** Disables the confirming button. */
  isBlocked?: boolean
  onClose(isConfirmed: boolean): void
  children: ComponentChildren
}

/** Modal dialog that asks before an action. The declining button has the focus, and Escape declines too. */
export function Confirmation(props: ConfirmationProps) {
  const { confirm, title = `${confirm}?`, decline = 'Cancel', isDangerous, isBlocked, onClose, children } = props
  const dialog = useRef<HTMLDialogElement>(null)
  useLayoutEffect(() => dialog.current!.showModal(), [])
  const confirmed = () => dialog.current!.close('yes')
  return (
    <dialog ref={dialog} aria-label={title} onClose={() => onClose(dialog.current!.returnValue === 'yes')}>
      <h2>{title}</h2>
      <p aria-live="polite">{children}</p>
      <div class="actions">
        <button type="button" onClick={() => dialog.current!.close()}>
          {decline}
        </button>
        <button type="button" class={isDangerous ? 'danger' : 'primary'} disabled={isBlocked} onClick={confirmed}>
          {confirm}
        </button>
      </div>
    </dialog>
  )
}
