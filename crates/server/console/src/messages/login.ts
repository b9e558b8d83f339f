// English and Chinese text of the login page and the account menu.

export const LOGIN = {
  logIn: ["Log in", "登录"],
  logOut: ["Log out", "退出登录"],
  leavesDrafts: ["Drafts that are discarded with it: {n}", "将丢弃的草稿：{n}"],
  myPermissions: ["What may I do?", "我的权限"],
  user: ["User", "用户名"],
  password: ["Password", "密码"],
  loginEnded: ["Your login has ended. Log in again to go on where you were.", "登录已过期。重新登录后可从原处继续。"],
  wrongLogin: ["User or password is wrong.", "用户名或密码错误。"],
  logInAt: ["Log in with {name}", "使用 {name} 登录"],
  orPassword: ["or", "或"],
  loggingIn: ["Logging in…", "正在登录…"],
  loginDenied: ["You were not let in: {why}", "未能登录：{why}"],
  begunElsewhere: [
    "This login was not begun in this tab. Log in again.",
    "此次登录不是在本标签页中发起的。请重新登录。",
  ],
  otherUser: ["Somebody else has logged in meanwhile: this was not done.", "已有其他用户登录：操作未执行。"],
  changePassword: ["Change password", "修改密码"],
  newPassword: ["New password", "新密码"],
  repeatPassword: ["New password once more", "再次输入新密码"],
  passwordsDiffer: ["The two are not the same.", "两次输入不一致。"],
  passwordChanged: ["The password is changed.", "密码已修改。"],
} as const;
