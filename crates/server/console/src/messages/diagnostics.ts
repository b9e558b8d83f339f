// English and Chinese text of syntax errors and of warnings about access control changes.

export const DIAGNOSTICS = {
  syntaxUnclosed: ["a bracket is not closed", "括号未闭合"],
  syntaxUnclosedQuote: ["a quotation mark is not closed", "引号未闭合"],
  syntaxExpected: ["expected {token}", "此处应为 {token}"],
  syntaxExpectedEither: ["expected {first} or {second}", "此处应为 {first} 或 {second}"],
  syntaxExpectedValue: ["expected a value", "缺少有效的值"],
  syntaxMisplacedColon: [
    "a colon is not allowed here; check the indentation and brackets, or quote the value",
    "此处不能使用冒号，请检查缩进和括号，或给值加上引号",
  ],
  syntaxIndentation: ["expected a key or list item; check the indentation", "此处应为键或列表项，请检查缩进"],
  syntaxTab: ["indent with spaces, not tabs", "请使用空格缩进，不能使用制表符"],
  syntaxDuplicateKey: ["duplicate key", "键重复"],
  syntaxDuplicateNamedKey: ["duplicate key {key}", "键 {key} 重复"],
  syntaxAlias: [
    "invalid anchor or alias; quote values that start with * or &",
    "锚点或别名无效，以 * 或 & 开头的值需要加上引号",
  ],
  syntaxQuoteValue: ["unexpected character; quote the value", "出现意外的字符，请给值加上引号"],
  syntaxJsonKey: [
    "expected a key in double quotes; check for a trailing comma",
    "此处应为带双引号的键，请检查是否有多余的逗号",
  ],
  syntaxEscape: ["invalid escape sequence", "转义序列无效"],
  syntaxControlCharacter: ["a string contains a line break or control character", "字符串中含有换行符或控制字符"],
  syntaxNumber: ["invalid number", "数字无效"],
  syntaxTrailing: ["unexpected text after the value", "值后面有多余的内容"],
  syntaxEnd: ["unexpected end of content", "内容意外结束"],
  syntaxByteOrderMark: ["content starts with a byte order mark", "内容以 BOM（字节顺序标记）开头"],
  syntaxClosingTag: ["closing tag does not match the opening tag", "结束标签与开始标签不匹配"],
  syntaxMalformedTag: ["malformed tag", "标签格式有误"],
  syntaxEntity: ["invalid entity; write a literal & as &amp;", "实体无效，& 需要写成 &amp;"],
  syntaxRootElement: ["the content must be inside one root element", "内容必须位于唯一的根元素内"],

  warningEmptyRole: [
    "Role {role} has no permissions. Add one on the Roles tab.",
    "角色 {role} 没有任何权限，请在“角色”页签中添加。",
  ],
  warningRoleCase: [
    "Role {name} differs from role {other} only in case. Names are case-sensitive.",
    "角色 {name} 与角色 {other} 仅大小写不同。名称区分大小写。",
  ],
  warningNamespaceCase: [
    "Namespace {name} differs from namespace {other} only in case. Names are case-sensitive.",
    "命名空间 {name} 与命名空间 {other} 仅大小写不同。名称区分大小写。",
  ],
  warningStillGranted: ["Role {role} still has the permission {permission}.", "角色 {role} 仍拥有权限 {permission}。"],
  warningDiscovery: [
    "Its tokens are rejected until OIDC discovery succeeds: {reason}",
    "OIDC 发现成功之前，其令牌将被拒绝：{reason}",
  ],
  warningNoEndpoints: [
    "Single sign-on will fail, because the provider has no authorization or token endpoint.",
    "该提供商没有授权端点或令牌端点，单点登录将会失败。",
  ],
  warningOfflineAccess: [
    "The provider does not list the offline_access scope and may reject logins that request it. For Google, add the provider with the CLI and replace the scope with --auth-param access_type=offline --auth-param prompt=consent.",
    "该提供商未声明支持 offline_access，可能拒绝请求此 scope 的登录。对于 Google，请通过命令行添加，并用 --auth-param access_type=offline --auth-param prompt=consent 代替此 scope。",
  ],
} as const;
