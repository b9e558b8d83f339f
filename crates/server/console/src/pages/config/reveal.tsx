// Tracks which masked configs the user has revealed, and requires confirmation before showing secrets.

import { computed, effect, signal } from "@preact/signals";
import type { ComponentChildren, JSX } from "preact";
import { useState } from "preact/hooks";

import { errorMessage } from "../../api/client.ts";
import type { ConfigKey } from "../../api/configs.ts";
import { getMasking, recordReveal } from "../../api/masking.ts";
import { Alert } from "../../components/alert.tsx";
import { Icon } from "../../components/icon.tsx";
import { LoadState } from "../../components/load_state.tsx";
import { EmptyState } from "../../components/states.tsx";
import { mapLimited } from "../../concurrency.ts";
import { configDraftKey } from "../../drafts.ts";
import { useQuery } from "../../hooks/query.ts";
import { t } from "../../i18n.ts";
import { namespace, page, queryParam } from "../../router.ts";
import { user } from "../../session.ts";

const revealed = signal<ReadonlySet<string>>(new Set());

export function hideSecrets(): void {
  if (revealed.peek().size > 0) revealed.value = new Set();
}

// A reveal lasts until the user leaves the page.
const place = computed(() =>
  [user.value, page.value, namespace.value, queryParam("group"), queryParam("id")].join(" "),
);
effect(() => {
  if (place.value !== "") hideSecrets();
});

export const isRevealed = (key: ConfigKey): boolean => revealed.value.has(configDraftKey(key));

/** Writes the audit records, and then lets the page show the configs' real content. */
export async function reveal(keys: readonly ConfigKey[]): Promise<void> {
  const origin = place.peek();
  await mapLimited(keys, recordReveal);
  if (place.peek() === origin) showRevealed(keys);
}

/** Lets the page show the real content of configs whose reveal the server has audited. */
export function showRevealed(keys: readonly ConfigKey[]): void {
  revealed.value = new Set([...revealed.peek(), ...keys.map(configDraftKey)]);
}

interface MaskingNoticeProps {
  isRevealed: boolean;
  mayReveal: boolean;
  /** Whether revealing also opens the editor. */
  isEditable?: boolean;
  onToggle: () => void;
}

/** Explains a masked or revealed view, with the button that switches between them. */
export function MaskingNotice(props: MaskingNoticeProps): JSX.Element {
  const { mayReveal, isEditable = false, onToggle } = props;
  const toggle = mayReveal && (
    <button type="button" class="button small" onClick={onToggle}>
      <Icon name={props.isRevealed ? "lock" : "eye"} />
      {t(props.isRevealed ? "maskAgain" : isEditable ? "revealAndEdit" : "reveal")}
    </button>
  );
  return (
    <Alert tone="neutral" title={t(props.isRevealed ? "revealedTitle" : "maskedTitle")} actions={toggle}>
      {t(props.isRevealed ? "revealedText" : mayReveal ? "maskedText" : "maskedOnlyText")}
    </Alert>
  );
}

/** Renders its children, which read real content, only after the user has revealed the masked ones among `keys`. */
export function RevealGate({ keys, children }: { keys: ConfigKey[]; children: ComponentChildren }): JSX.Element {
  const [error, setError] = useState("");
  const query = useQuery((abort) => mapLimited(keys, async (key) => ({ key, ...(await getMasking(key, abort)) })), []);
  return (
    <LoadState query={query}>
      {(all) => {
        const masked = all.filter((it) => it.isMasked && !isRevealed(it.key));
        if (masked.length === 0) return children;
        const mayReveal = masked.every((it) => it.mayReveal);
        const proceed = () => reveal(masked.map((it) => it.key)).catch((cause) => setError(errorMessage(cause)));
        return (
          <EmptyState
            icon="lock"
            title={t("maskedTitle")}
            text={error || t(mayReveal ? "revealToContinueText" : "maskedOnlyText")}
          >
            {mayReveal && (
              <button type="button" class="button primary" onClick={proceed}>
                {t("revealToContinue")}
              </button>
            )}
          </EmptyState>
        );
      }}
    </LoadState>
  );
}
