// Messages about promotion by key, and the preview of a clone.

export const PROMOTION = {
  promoteKeys: ["Promote keys…", "按配置项同步…"],
  promoteKeysTitle: ["Promote {name} to {namespace}", "同步 {name} 到 {namespace}"],
  promoteKeysAction: ["Promote", "同步"],
  promotedKeys: ["Promoted {name} to {namespace}.", "已同步 {name} 到 {namespace}。"],
  promoteTo: ["Promote to…", "同步到…"],
  promotionChooseTarget: ["Choose the target namespace", "选择目标命名空间"],
  promotionTargetId: ["Target Data ID", "目标 Data ID"],
  promotionSelectAll: ["Select all except secrets and removals", "全选（敏感值和删除项除外）"],
  promotionSelectNone: ["Clear selection", "清除选择"],
  promotionDownload: ["Download result", "下载结果"],
  promotionDownloadHint: [
    "Publishes nothing. Secrets in the file are not masked, so the download is audited as a reveal.",
    "不会发布。文件中的敏感值未脱敏，因此下载会作为查看明文记入审计日志。",
  ],
  promotionUnresolved: [
    "{key} refers to {reference}, which the result does not define. Select {placeholder} too, or define it for the target.",
    "{key} 引用了 {reference}，但同步结果中没有该配置项。请一并选择 {placeholder}，或在目标环境中定义。",
  ],
  promotionKey: ["Key", "配置项"],
  promotionResult: ["After promotion", "同步后"],
  promotionCount: [
    "{n} of {total} changes selected. The target keeps its other values and its comments.",
    "已选择 {total} 项变更中的 {n} 项。目标配置的其他值和注释保持不变。",
  ],
  promotionCreates: [
    "The target does not exist. It is created with the selected keys only, without comments.",
    "目标配置不存在，将仅使用所选配置项创建，不复制注释。",
  ],
  promotionEqual: ["All keys have the same values.", "所有配置项的值都相同。"],
  promotionConflict: [
    "Nothing was promoted, because a configuration changed after the comparison. Cancel and compare again.",
    "对比后配置已被修改，未执行同步。请取消并重新对比。",
  ],
  keyChange_added: ["Added", "新增"],
  keyChange_changed: ["Changed", "修改"],
  keyChange_removed: ["Removed", "删除"],
  keyChange_notCompared: ["(not compared)", "（未对比）"],
  keyIsSecret: ["Secret", "敏感值"],
  secretKeys_added: ["Copies secrets from the source: {list}", "将从源配置复制敏感值：{list}"],
  secretKeys_changed: ["Replaces secrets in the target: {list}", "将替换目标配置中的敏感值：{list}"],
  secretKeys_removed: ["Removes secrets from the target: {list}", "将删除目标配置中的敏感值：{list}"],
  secretKeysUnmasked: [
    "The target does not mask these secrets, so users with masked read permission would see them: {list}. Add them to its QUORATE/secrets.json first.",
    "目标命名空间不会对这些敏感值脱敏，拥有脱敏读取权限的用户将看到明文：{list}。请先将其加入目标的 QUORATE/secrets.json。",
  ],
  keyOverrides: [
    "May override a value that the target has in another profile or spelling.",
    "可能覆盖目标配置在其他 profile 或其他写法下的值。",
  ],
  promotionErrorLine: ["Syntax error at line {line}.", "第 {line} 行有语法错误。"],
  cloneUnchecked: ["Not checked for secrets. Review the diff.", "未检查敏感值，请查看差异。"],
  cloneReplacesAll: [
    "Cloning replaces the whole configuration. To keep the target's own values, cancel and select Promote keys.",
    "克隆会替换整个配置。如需保留目标配置自己的值，请取消并选择“按配置项同步”。",
  ],
  obstacle_format: [
    "Both configurations must have the same format: YAML, properties, JSON or TOML. Clone or edit the configuration instead.",
    "两个配置的格式必须相同，且为 YAML、Properties、JSON 或 TOML。请改用克隆或编辑。",
  ],
  obstacle_malformedSource: ["The source is not a well-formed {name} mapping.", "源配置不是有效的 {name} 键值结构。"],
  obstacle_malformedTarget: ["The target is not a well-formed {name} mapping.", "目标配置不是有效的 {name} 键值结构。"],
  obstacle_tooLarge: ["The content is too large to compare by key.", "内容过大，无法按配置项对比。"],
  obstacle_encrypted: ["Clients encrypt this content, so it can only be cloned.", "该内容由客户端加密，只能整体克隆。"],
  obstacle_managed: ["Publish this document in the AI registry instead.", "请在 AI 注册中心发布该文档。"],
  obstacle_unknownKey: ["{name} no longer exists. Cancel and compare again.", "{name} 已不存在，请取消并重新对比。"],
  obstacle_tooManyPatterns: ["The keys have changed. Cancel and compare again.", "配置项已变化，请取消并重新对比。"],
  obstacle_unwritable: [
    "{name} cannot be edited in the target's text (in YAML, usually because of an alias). Clear it, and edit the target.",
    "无法在目标配置中修改 {name}（在 YAML 中通常由别名引起）。请取消选择，并手动编辑目标配置。",
  ],
  obstacle_sideEffect: [
    "{name} would change too, for example through a YAML anchor. Select it, or edit the target.",
    "{name} 也会随之改变（例如通过 YAML 锚点）。请一并选择，或手动编辑目标配置。",
  ],
  obstacle_placeholder: [
    "{name} has a mask in the source instead of its real value.",
    "源配置中 {name} 的值是脱敏占位符，而不是真实值。",
  ],
  obstacle_activation: [
    "{name} would change the profile of the target's keys. Clear it, or edit the target.",
    "{name} 会改变目标配置项所属的 profile。请取消选择，或手动编辑目标配置。",
  ],
} as const;
